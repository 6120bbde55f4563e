package pgtest

// DamageEngine leaves a database's engine incomplete, as an interrupted restore does.
const DamageEngine = `DROP INDEX holdfast.holdfast_outcome_order; DROP VIEW holdfast.holdfast_waiters`

// LowerRevision makes a database's engine name a revision that is too old for the clients.
const LowerRevision = `UPDATE pg_proc SET prosrc = regexp_replace(prosrc, 'SELECT (\d+), \d+,', 'SELECT \1, 6,')
WHERE proname = 'holdfast_version'`

// RemoveJobs turns a database's engine into a partial schema, as a first run-once key of 0.13.0 leaves it.
const RemoveJobs = `DO $$ BEGIN
EXECUTE (SELECT 'DROP FUNCTION ' || string_agg(oid::regprocedure::text, ', ') || ' CASCADE' FROM pg_proc WHERE starts_with(proname, 'holdfast_job'));
EXECUTE (SELECT 'DROP TABLE ' || string_agg(oid::regclass::text, ', ') FROM pg_class WHERE relkind = 'r' AND starts_with(relname, 'holdfast_job'));
END $$`
