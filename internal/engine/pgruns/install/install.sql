DO $install$
-- Installs revision {{revision}} of Holdfast's PostgreSQL engine. This is one statement, and it can be repeated.
DECLARE
-- The caller's choices.
upgrades boolean := {{upgrades}}; -- false for a client, which leaves alone the gate, and an engine that it can use
migrates boolean := {{migrates}}; -- a used engine of 0.15.0 or earlier, whose clients can then no longer use it
avoids_restores boolean := {{avoids_restores}}; -- add nothing while pg_restore is connected
job_roles text[] := ARRAY[{{job_roles}}]::text[];
read_roles text[] := ARRAY[{{read_roles}}]::text[];

{{install/variables}}
previous_timeout text := current_setting('lock_timeout');
previous_messages text := current_setting('client_min_messages');
previous_jit text := current_setting('jit');
-- What plan.sql finds.
existing_relations oid[];
existing_functions oid[];
earlier_tables oid[];
published_before int;
model pg_class; -- new objects get this table's owner and rights
model_function pg_proc;
is_new boolean;
is_damaged boolean; -- it has only some of its objects
last_migration int;
writes_code boolean;
BEGIN
-- Installers of all releases take turns under these locks. The second is the gate's.
PERFORM set_config('lock_timeout', '1min', true);
PERFORM pg_advisory_xact_lock(hashtext('holdfast_lock'));
IF upgrades THEN
	PERFORM pg_advisory_xact_lock(7525352680829580148);
END IF;
PERFORM set_config('lock_timeout', '3s', true); -- clients queue behind a wait for a table

{{install/inspect}}
IF is_usable THEN
	PERFORM set_config('holdfast.created', 'false', true);
	PERFORM set_config('lock_timeout', previous_timeout, true);
	RETURN;
END IF;
IF upgrades THEN -- a client has had this check in turn.sql
{{install/check_rights}}
END IF;

PERFORM set_config('client_min_messages', 'warning', true); -- hides the notices about objects that exist
PERFORM set_config('jit', 'off', true); -- compiling would take longer than the statements

{{install/plan}}

-- IF NOT EXISTS alone would need the right to create a schema even if it exists.
IF schema_id IS NULL THEN
	CREATE SCHEMA IF NOT EXISTS @;
	schema_id := (SELECT oid FROM pg_namespace WHERE nspname = schema_name);
END IF;

-- The numbered migrations. Each creates only what is missing, so they also repair an interrupted restore.
IF old_tables IS NOT NULL THEN
{{migration/3_stop}}
{{migration/3_convert}}
END IF;
IF last_migration < 3
	OR is_damaged
THEN
{{missing migration/3_tables}}
END IF;
IF old_tables IS NOT NULL THEN
{{migration/3_carry}}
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

IF writes_code THEN
{{code}}

{{install/version}}
END IF;

{{install/domain}}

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

-- A client tells its user about a new schema, because backups must include it.
PERFORM set_config('holdfast.created', is_new::text, true);
PERFORM set_config('lock_timeout', previous_timeout, true);
PERFORM set_config('client_min_messages', previous_messages, true);
PERFORM set_config('jit', previous_jit, true);
END
$install$;
