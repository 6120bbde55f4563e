-- Lets the roles that may raise a mark arm, queue the commit check, and use the objects of evict.sql.
DECLARE
	writer text;
BEGIN
	-- Enough to raise a mark that nobody has joined. The trigger runs with the rights of whoever queued it.
	GRANT SELECT ON "holdfast".holdfast_join_session TO PUBLIC;
	GRANT SELECT, INSERT ON "holdfast".holdfast_join_lock TO PUBLIC;
	GRANT SELECT, INSERT, DELETE ON "holdfast".holdfast_evict_queue TO PUBLIC;
	FOR writer IN SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
		FROM pg_class AS c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) AS a
		WHERE c.oid = '"holdfast".holdfast_gate_mark'::regclass AND a.privilege_type = 'UPDATE'
	LOOP
		EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON "holdfast".holdfast_join_session, "holdfast".holdfast_join_lock TO %s', writer);
		EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON "holdfast".holdfast_gate_intent, "holdfast".holdfast_gate_step TO %s', writer);
		EXECUTE (SELECT coalesce(string_agg(format('GRANT EXECUTE ON ROUTINE %s TO %s', p.oid::regprocedure, writer), '; '), '') FROM pg_proc AS p
			WHERE p.pronamespace = to_regnamespace('"holdfast"') AND p.proname = ANY (routines) AND p.oid <> ALL (existing) AND NOT has_function_privilege('public', p.oid, 'EXECUTE'));
	END LOOP;
END;
