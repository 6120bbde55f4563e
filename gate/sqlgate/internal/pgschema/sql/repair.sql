-- Adds the primary keys that a restore has not reached. Nobody can use the gate without them.
DECLARE
	t record;
BEGIN
	FOR t IN SELECT c.oid::regclass AS target, k.columns FROM pg_class AS c JOIN (VALUES ('gate', 'lock'), ('gate_mark', 'lock, domain, slot'), ('gate_intent', 'lock, domain, slot'),
		('guard_lock', 'lock'), ('join_lock', 'lock'), ('join_session', 'lock, pid, started, domain, slot, number'), ('prune_floor', 'domain, prefix')) AS k (name, columns) ON c.relname = 'holdfast_' || k.name
		WHERE c.relnamespace = to_regnamespace('"holdfast"') AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary)
	LOOP
		EXECUTE format('ALTER TABLE %s ADD PRIMARY KEY (%s)', t.target, t.columns);
	END LOOP;
END;
