package pgtest

// RemoveJobs turns a database's engine into a partial schema, as a first run-once key of 0.13.0 leaves it.
const RemoveJobs = `DO $$ BEGIN
EXECUTE (SELECT 'DROP FUNCTION ' || string_agg(oid::regprocedure::text, ', ') || ' CASCADE' FROM pg_proc WHERE starts_with(proname, 'holdfast_job'));
EXECUTE (SELECT 'DROP TABLE ' || string_agg(oid::regclass::text, ', ') FROM pg_class WHERE relkind = 'r' AND starts_with(relname, 'holdfast_job'));
END $$`

// LowerRevision makes the functions of a database's engine name a revision that is not safe.
const LowerRevision = `UPDATE pg_proc SET prosrc = regexp_replace(prosrc, 'engine revision \d+', 'engine revision 3') WHERE starts_with(proname, 'holdfast_')`
