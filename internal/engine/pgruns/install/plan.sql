-- Finds what exists, and decides what to write.
DECLARE
	installed_revision int := 0;
	installed_checksum text;
	installed_objects text[];
	installed_bodies text; -- their checksum, which shows an edit by hand
	present_count int;
	is_whole boolean;
	restorer int;
BEGIN
	existing_relations := ARRAY(SELECT oid FROM pg_class WHERE relnamespace = schema_id);
	existing_functions := ARRAY(SELECT oid FROM pg_proc WHERE pronamespace = schema_id);
	published_before := (SELECT total FROM ({{published}}) AS published (total, example));
	earlier_tables := {{own tables}};

	SELECT * INTO model
	FROM pg_class
	WHERE relnamespace = schema_id
		AND (relname IN ('holdfast_request', 'holdfast_lock_request')
			-- The engine of a first use belongs to its creator, whoever owns the gate.
			OR (relname = 'holdfast_gate_mark'
				AND upgrades))
	ORDER BY relname DESC -- the engine's table, if there is one
	LIMIT 1;
	SELECT * INTO model_function
	FROM pg_proc
	WHERE pronamespace = schema_id
		AND proname IN ('holdfast_acquire', 'holdfast_lock_acquire');

	-- Unlike the catalogue's tables, a lookup by name shows the last installer's work at any isolation level.
	last_migration := 0;
	installed_objects := own_relations || own_functions;
	IF to_regproc('@.holdfast_version') IS NOT NULL THEN
		SELECT migration, revision, checksum, relations || functions
		INTO last_migration, installed_revision, installed_checksum, installed_objects
		FROM @.holdfast_version();
		own_names := own_names || installed_objects;
	END IF;
	present_count := (
		SELECT count(*) FROM unnest(installed_objects) AS name
		WHERE coalesce(to_regclass('@.' || name)::oid, to_regproc('@.' || name)::oid) IS NOT NULL);
	is_whole := present_count = cardinality(installed_objects);
	is_new := present_count = 0 AND old_tables IS NULL;
	is_damaged := NOT is_whole AND NOT is_new AND old_tables IS NULL;

	-- Creating an object before a restore does would make the restore fail.
	restorer := ({{restorer}});
	IF (restorer <> 0
			AND (is_damaged
				OR (old_tables IS NOT NULL
					AND to_regclass('@.holdfast_lock_queue') IS NULL)))
		OR (avoids_restores
			AND NOT is_whole
			AND EXISTS (
				SELECT FROM pg_stat_activity
				WHERE datname = current_database()
					AND application_name = 'pg_restore'))
	THEN
		RAISE object_in_use USING MESSAGE = format('the lock tables are incomplete, and session %s may be restoring them', restorer);
	END IF;

	-- No installer lowers a revision.
	IF installed_revision > {{revision}}
		AND is_damaged
	THEN
		RAISE 'the engine in schema % is incomplete, and only the later release that has installed its revision % can '
			'repair it: run that release''s holdfast engine install', schema_name, installed_revision;
	ELSIF installed_revision > {{revision}} THEN
		RAISE WARNING 'holdfast: a later release has installed revision % of the engine, so its functions stay',
			installed_revision;
	END IF;
	installed_bodies := (
		SELECT encode(sha256(convert_to(string_agg(body, '' ORDER BY place), 'UTF8')), 'hex')
		FROM unnest(own_functions) WITH ORDINALITY AS functions (name, place),
			split_part(pg_get_functiondef(to_regproc('@.' || name)), '$function$', 2) AS source_text,
			replace(replace(source_text, '@', ''), chr(13), '') AS body
		WHERE name <> 'holdfast_version');
	writes_code := installed_revision <= {{revision}}
		AND (NOT is_whole
			OR (installed_revision, installed_checksum) <> ({{revision}}, '{{checksum}}')
			OR installed_bodies <> '{{checksum of bodies}}');
END;
