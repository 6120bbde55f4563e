-- The session of the client with the address $1 and the port $2, unless it is in $3 and so older than the command.
-- Without pg_read_all_stats, the server hides the ports of other roles.
SELECT a.pid,
	a.datname IS NOT DISTINCT FROM current_database(),
	a.usename = session_user,
	is_engine,
	-- A reader may fill a temporary table, which also takes a transaction ID.
	a.backend_xid IS NOT NULL AND EXISTS (
		SELECT FROM pg_locks AS l JOIN pg_class AS c ON c.oid = l.relation
		WHERE l.pid = a.pid AND l.mode NOT IN ('AccessShareLock', 'RowShareLock')
			AND c.relpersistence <> 't' AND c.relnamespace <> 'pg_catalog'::regnamespace
			AND NOT (is_engine AND c.relnamespace::regnamespace::text IN ('holdfast', 'pg_toast')))
FROM pg_stat_activity AS a, starts_with(coalesce(a.application_name, ''), 'holdfast engine') AS is_engine
WHERE a.client_port = $2
	-- Other hosts use the same ports. A container's address may be translated, while its ports stay.
	AND a.client_addr IN ($1::text::inet, inet_client_addr())
	AND a.pid <> ALL ($3::text::int[])
	AND a.usename IS NOT NULL
