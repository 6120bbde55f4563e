-- The other transactions of this database that have a snapshot. Every role can read these
-- columns. Autovacuum has no user, and neither it nor VACUUM writes a mark.
SELECT a.pid::text, l.virtualtransaction, a.backend_xmin::text
FROM pg_catalog.pg_stat_activity AS a JOIN pg_catalog.pg_locks AS l ON l.pid = a.pid AND l.virtualxid = l.virtualtransaction
WHERE a.datname = current_database() AND a.pid <> pg_backend_pid() AND a.backend_xmin IS NOT NULL
AND a.usesysid IS NOT NULL AND a.pid NOT IN (SELECT pid FROM pg_catalog.pg_stat_progress_vacuum)
