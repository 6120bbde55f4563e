-- Finds the schema, and refuses an engine of 0.15.0 or earlier that this caller must not migrate.
schema_id := (SELECT oid FROM pg_namespace WHERE nspname = schema_name);
old_tables := (
	-- Clients lock them in this order.
	SELECT string_agg(format('@.%I', relname), ', '
		ORDER BY relname <> 'holdfast_lock_session', relname <> 'holdfast_lock_request', relname)
	FROM pg_class
	WHERE relnamespace = schema_id
		AND relkind = 'r'
		AND relname ~ old_table_names);

IF old_tables IS NOT NULL
	AND EXISTS (SELECT FROM pg_class WHERE relnamespace = schema_id AND relname = 'holdfast_epoch')
THEN
	RAISE 'schema % has the tables of Holdfast 0.15 or earlier beside those of this release, as after a failed restore '
		'of an older dump, so its runs may not match your data; repeat the restore after DROP SCHEMA % CASCADE, as in '
		'the manual''s page on backups, and then run: holdfast engine install', schema_name, schema_name;
END IF;

-- Otherwise one new replica would lock out all the others.
IF old_tables IS NOT NULL
	AND NOT migrates
THEN
	DECLARE
		is_used boolean;
	BEGIN
		BEGIN
			is_used := EXISTS (SELECT FROM @.holdfast_lock WHERE number > 0);
		EXCEPTION WHEN undefined_table OR insufficient_privilege THEN
			is_used := true;
		END;
		IF is_used THEN
			RAISE '{{needs migration}}', schema_name,
				CASE WHEN schema_name <> 'holdfast' THEN ' --schema ' || schema_name ELSE '' END;
		END IF;
	END;
END IF;

IF NOT upgrades THEN
	BEGIN
		is_usable := @.holdfast_is_usable({{protocol}});
	EXCEPTION WHEN invalid_schema_name OR undefined_function OR undefined_table OR insufficient_privilege THEN
		NULL;
	END;
END IF;
