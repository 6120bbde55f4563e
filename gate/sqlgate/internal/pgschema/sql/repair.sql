-- Adds the primary keys that a restore has not reached, and restores ENABLE ALWAYS on this role's
-- tables. pg_restore --disable-triggers turns it into a plain ENABLE.
DECLARE
	t record;
BEGIN
	FOR t IN SELECT c.oid::regclass AS target, k.columns FROM pg_class AS c JOIN (VALUES ('gate', 'lock'), ('gate_mark', 'lock, domain, slot'), ('gate_intent', 'lock, domain, slot'),
		('guard_lock', 'lock'), ('join_lock', 'lock'), ('join_session', 'lock, pid, started, domain, slot, number'), ('prune_floor', 'domain, prefix')) AS k (name, columns) ON c.relname = 'holdfast_' || k.name
		WHERE c.relnamespace = to_regnamespace('"holdfast"') AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary)
	LOOP
		EXECUTE format('ALTER TABLE %s ADD PRIMARY KEY (%s)', t.target, t.columns);
	END LOOP;
	FOR t IN SELECT g.tgname, g.tgrelid::regclass AS target
		FROM pg_trigger AS g JOIN pg_proc AS p ON p.oid = g.tgfoid JOIN pg_class AS c ON c.oid = g.tgrelid
		WHERE p.pronamespace = to_regnamespace('"holdfast"') AND starts_with(p.proname, 'holdfast_') AND pg_has_role(c.relowner, 'USAGE')
		AND p.proname <> 'holdfast_job_observe' -- the engine's triggers must not fire on a logical replica
		AND (g.tgenabled = 'O' OR g.tgenabled <> 'A' AND starts_with(c.relname, 'holdfast_'))
	LOOP
		EXECUTE format('ALTER TABLE %s ENABLE ALWAYS TRIGGER %I', t.target, t.tgname);
	END LOOP;
END;
