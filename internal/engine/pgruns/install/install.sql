DO $install$
-- Installs revision {{revision}} of Holdfast's PostgreSQL engine. This is one statement, and it can be repeated.
DECLARE
	-- The caller's choices.
	upgrades boolean := {{upgrades}}; -- false for a client, which leaves alone the gate, and an engine that is safe
	avoids_restores boolean := {{avoids_restores}}; -- add nothing while pg_restore is connected
	job_roles text[] := ARRAY[{{job_roles}}]::text[];
	read_roles text[] := ARRAY[{{read_roles}}]::text[];

	schema_name text := btrim('@', '"');
	-- Matches the tables and functions of the engine and the gate. Others may share the schema.
	own_names text := CASE
		WHEN upgrades THEN '^holdfast_(lock|run|job|gate|guard|join|evict|arm|carry|fence|leave|unguarded)'
		ELSE '^holdfast_(lock|run|job)'
	END;
	previous_timeout text := current_setting('lock_timeout');
	schema_id oid;
	existing_relations oid[];
	existing_functions oid[];
	earlier_tables oid[];
	writes boolean;
	lock_objects int;
	is_damaged boolean; -- a part has only some of its objects
	incomplete_parts text[];
	functions_to_write text[];
	published_before int;
BEGIN
-- Installers of all releases take turns under these locks. The second is the gate's.
PERFORM set_config('lock_timeout', '1min', true);
PERFORM pg_advisory_xact_lock(hashtext('holdfast_lock'));
IF upgrades THEN
	PERFORM pg_advisory_xact_lock(7525352680829580148);
END IF;
PERFORM set_config('lock_timeout', '3s', true); -- clients queue behind a wait for a table

schema_id := (SELECT oid FROM pg_namespace WHERE nspname = schema_name);
writes := upgrades OR NOT ({{safe}});
IF upgrades THEN -- a client has had this check in turn.sql
{{install/check_rights}}
END IF;

{{install/plan}}

-- IF NOT EXISTS alone would need the right to create a schema even if it exists.
IF schema_id IS NULL THEN
	CREATE SCHEMA IF NOT EXISTS @;
	schema_id := (SELECT oid FROM pg_namespace WHERE nspname = schema_name);
END IF;

-- A gate is added only for roles that run jobs, because pg_restore --clean fails on a schema that has
-- more than its dump. A second gate would leave the command line in doubt which one to arm.
IF upgrades
	AND (to_regclass('@.holdfast_gate') IS NOT NULL
		OR (cardinality(job_roles) > 0
			AND schema_name = 'holdfast'
			AND NOT EXISTS (SELECT FROM pg_class WHERE relname = 'holdfast_gate')))
THEN
PERFORM set_config('holdfast.records_revision', 'on', true); -- even if the gate's functions are current
{{gate}}
END IF;

IF 'lock' = ANY (incomplete_parts) THEN
{{missing schema/locks_tables}}
END IF;
{{functions schema/locks}}
{{functions schema/locks_sessions}}
{{install/domain}}

IF 'run' = ANY (incomplete_parts) THEN
{{missing schema/runs_tables}}
END IF;
{{functions schema/runs}}
-- If most locks have one run, the planner expects one row for any lock, and may search a key by reading all
-- of its lock's runs. These statements block no client, and wait for no dump.
IF writes
	AND (SELECT attoptions IS NULL FROM pg_attribute WHERE attrelid = to_regclass('@.holdfast_run') AND attname = 'lock')
THEN
	BEGIN
		ALTER TABLE @.holdfast_run ALTER lock SET (n_distinct = 10);
		IF EXISTS (SELECT FROM pg_stats WHERE schemaname = schema_name AND tablename = 'holdfast_run') THEN
			ANALYZE @.holdfast_run (lock); -- or the earlier estimate would stay
		END IF;
	EXCEPTION WHEN lock_not_available THEN
		NULL; -- a long VACUUM must not stop the upgrade, and the next install tries again
	END;
END IF;

IF 'job' = ANY (incomplete_parts) THEN
{{missing schema/jobs_tables}}
END IF;
{{functions schema/jobs}}
{{functions schema/jobs_status}}
{{functions schema/jobs_revoke}}
{{functions schema/jobs_triggers}}
IF 'job' = ANY (incomplete_parts) THEN
-- Every holder must learn of a revocation, even one that is later granted only the older functions.
GRANT EXECUTE ON FUNCTION @.holdfast_job_revoked TO PUBLIC;
END IF;

{{install/rename}}

{{install/inherit_rights}}

{{keep readers}}

{{install/grant_rights}}

-- A publication can take in new tables by its definition, or through an event trigger.
DECLARE
	published_after int;
	publication_name text;
BEGIN
	{{published}} INTO published_after, publication_name;
	IF published_after > published_before THEN
		RAISE USING ERRCODE = 'ZHE01', MESSAGE = format(
			'publication "%s" would include the new tables, and a logical replica that lacks them would stop: '
			'run ''holdfast engine install'' on each subscriber first, and then here with PGOPTIONS=''-c holdfast.publish=on''', publication_name);
	END IF;
END;

{{install/attach}}

-- A client tells its user about a new schema, because backups must include it.
PERFORM set_config('holdfast.created', (lock_objects = 0)::text, true);
PERFORM set_config('lock_timeout', previous_timeout, true);
END
$install$;
