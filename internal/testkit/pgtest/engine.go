package pgtest

// DamageEngine leaves a database's engine incomplete, as an interrupted restore does.
const DamageEngine = `DROP INDEX holdfast.holdfast_outcome_order; DROP VIEW holdfast.holdfast_waiters CASCADE`

// LowerRevision makes a database's engine name a revision that is too old for the clients.
const LowerRevision = `UPDATE pg_proc SET prosrc = regexp_replace(prosrc, 'SELECT (\d+), \d+,', 'SELECT \1, 6,')
WHERE proname = 'holdfast_version'`
