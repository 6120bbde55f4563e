-- Takes a claim, if this database has granted the lock $1 with the number $2. 1752132708 is the class of all claims.
-- The last column is a session that has a claim on older tables.
SELECT r.tableoid, now(), pg_advisory_lock_shared(1752132708, r.tableoid::int)::text,
	(SELECT min(pid) FROM pg_locks
	WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database())
		AND locktype = 'advisory' AND objsubid = 2 AND classid = 1752132708 AND objid <> r.tableoid)
FROM holdfast.holdfast_request AS r
WHERE lock = $1
	AND state = 'held'
	AND token = $2
LIMIT 1
