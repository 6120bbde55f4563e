-- Whether the table with the OID $1 is gone, or one of the engine's tables is being dropped.
SELECT NOT EXISTS (SELECT FROM pg_class WHERE oid = $1) OR EXISTS (
	SELECT FROM pg_locks
	WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database())
		AND mode = 'AccessExclusiveLock'
		AND relation IN (SELECT oid FROM pg_class WHERE relname ~ '^holdfast_(epoch|session|lane|request)'))
