-- Whoever may use the locks may use their runs, whichever role has created the table.
DO $do$ DECLARE
	g record;
BEGIN
	FOR g IN SELECT a.privilege_type, CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee
	FROM pg_class AS c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) AS a WHERE c.oid = '@.holdfast_lock_request'::regclass LOOP
		EXECUTE format('GRANT %s ON @.holdfast_run TO %s', g.privilege_type, g.grantee);
	END LOOP;
	FOR g IN SELECT p.oid::regprocedure AS name, CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee
	FROM pg_proc AS p JOIN pg_proc AS model USING (pronamespace), aclexplode(coalesce(model.proacl, acldefault('f', model.proowner))) AS a
	WHERE model.oid = '@.holdfast_lock_acquire'::regproc AND starts_with(p.proname, 'holdfast_run_') LOOP
		EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', g.name, g.grantee);
	END LOOP;
END $do$;
