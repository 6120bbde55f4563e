-- Gives the new objects the owner and the rights of the locks, whichever role has created them. So
-- applications and backups need no new grant, and no function keeps an administrator's rights.
DO $do$ DECLARE
	model pg_class;
	o record;
	g record;
BEGIN
	SELECT * INTO STRICT model FROM pg_class WHERE oid = '@.holdfast_lock_request'::regclass;
	FOR o IN SELECT oid::regclass AS name FROM pg_class WHERE relnamespace = model.relnamespace AND relkind = 'r' AND starts_with(relname, 'holdfast_job') LOOP
		EXECUTE format('ALTER TABLE %s OWNER TO %s', o.name, model.relowner::regrole);
		FOR g IN SELECT privilege_type, CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS grantee
		FROM aclexplode(model.relacl) WHERE privilege_type <> 'TRIGGER' LOOP
			EXECUTE format('GRANT %s ON %s TO %s', g.privilege_type, o.name, g.grantee);
		END LOOP;
	END LOOP;
	FOR o IN SELECT oid::regprocedure AS name FROM pg_proc WHERE pronamespace = model.relnamespace AND starts_with(proname, 'holdfast_job') LOOP
		EXECUTE format('ALTER FUNCTION %s OWNER TO %s', o.name, model.relowner::regrole);
		FOR g IN SELECT CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS grantee
		FROM pg_proc, aclexplode(coalesce(proacl, acldefault('f', proowner))) WHERE oid = '@.holdfast_lock_acquire'::regproc LOOP
			EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', o.name, g.grantee);
		END LOOP;
	END LOOP;
	-- Every holder must learn of a revocation, even one that is later granted only the older functions.
	GRANT EXECUTE ON FUNCTION @.holdfast_job_revoked TO PUBLIC;
END $do$;
