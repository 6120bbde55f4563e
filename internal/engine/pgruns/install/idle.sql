-- Follows begin.sql in the command, which may repeat the install until the old programs have stopped. The server
-- logs a statement that fails, and the installer is too long for that.
DO $idle$
DECLARE
	schema_name text := btrim('@', '"');
BEGIN
-- This comes first, or the reads below would keep another installer from locking the tables.
PERFORM set_config('lock_timeout', '1min', true);
PERFORM pg_advisory_xact_lock(hashtext('holdfast_lock'));

IF EXISTS (
	SELECT FROM pg_class
	WHERE relname = 'holdfast_lock'
		AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = schema_name))
THEN
{{migration/3_idle}}
END IF;
EXCEPTION WHEN insufficient_privilege THEN
	NULL; -- the installer names the remedy
END
$idle$;
