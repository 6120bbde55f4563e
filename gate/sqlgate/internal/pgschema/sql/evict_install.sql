-- Attaches evict.sql to the gate's tables, and lets the roles that may raise a mark use its objects.
DECLARE
	writer text;
BEGIN
	IF NOT evicts THEN
		-- A template's commit never moves a gate, and must take no predicate lock on this table. NOT VALID
		-- keeps the functions from running for existing rows, also when a dump is restored.
		ALTER TABLE "holdfast".holdfast_gate DROP CONSTRAINT IF EXISTS holdfast_evict,
			ADD CONSTRAINT holdfast_evict CHECK (pg_trigger_depth() > 0 OR lock = '' OR active = '' OR "holdfast".holdfast_evict_on_move(lock, active)) NOT VALID;
		ALTER TABLE "holdfast".holdfast_gate_mark DROP CONSTRAINT IF EXISTS holdfast_evict,
			ADD CONSTRAINT holdfast_evict CHECK ("holdfast".holdfast_evict_on_raise(lock, domain, slot, number, raised_at)) NOT VALID;
		DROP TRIGGER IF EXISTS holdfast_evict ON "holdfast".holdfast_evict_queue;
		CREATE CONSTRAINT TRIGGER holdfast_evict AFTER INSERT ON "holdfast".holdfast_evict_queue
		DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION "holdfast".holdfast_evict_commit();
		ALTER TABLE "holdfast".holdfast_evict_queue ENABLE ALWAYS TRIGGER holdfast_evict;
	END IF;
	-- Enough to raise a mark that nobody has joined. The trigger runs with the rights of whoever queued it.
	GRANT SELECT ON "holdfast".holdfast_join_session TO PUBLIC;
	GRANT SELECT, INSERT ON "holdfast".holdfast_join_lock TO PUBLIC;
	GRANT SELECT, INSERT, DELETE ON "holdfast".holdfast_evict_queue TO PUBLIC;
	FOR writer IN SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
		FROM pg_class AS c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) AS a
		WHERE c.oid = '"holdfast".holdfast_gate_mark'::regclass AND a.privilege_type = 'UPDATE'
	LOOP
		EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON "holdfast".holdfast_join_session, "holdfast".holdfast_join_lock TO %s', writer);
		EXECUTE (SELECT coalesce(string_agg(format('GRANT EXECUTE ON ROUTINE %s TO %s', p.oid::regprocedure, writer), '; '), '') FROM pg_proc AS p
			WHERE p.pronamespace = to_regnamespace('"holdfast"') AND p.proname = ANY (routines) AND p.oid <> ALL (existing) AND NOT has_function_privilege('public', p.oid, 'EXECUTE'));
	END LOOP;
END;
