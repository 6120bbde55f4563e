-- Follows begin.sql in a client, and stops it unless it can install the engine now.
DO $turn$
DECLARE
	-- As in install.sql.
	upgrades boolean := false;
	migrates boolean := false;
	job_roles text[] := '{}';
	read_roles text[] := '{}';
{{install/variables}}
BEGIN
-- Another installer's transaction may be a long migration. Clients that waited for it in the database
-- would take a pooler's connections from the holders, so they try again.
IF NOT pg_try_advisory_xact_lock(hashtext('holdfast_lock')) THEN
	RAISE USING ERRCODE = '55ZHE', MESSAGE = 'another transaction, perhaps a migration, is installing the engine and has not committed';
END IF;

-- The server logs a statement that fails, and the installer is too long for that.
{{install/inspect}}
IF NOT is_usable THEN
{{install/check_rights}}
END IF;
END
$turn$;
