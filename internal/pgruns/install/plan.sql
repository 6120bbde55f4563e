-- Finds what exists, and decides what to write.
DECLARE
	is_damaged boolean;
	restorer int;
	later_revision int;
BEGIN
	existing_relations := ARRAY(SELECT oid FROM pg_class WHERE relnamespace = schema_id);
	existing_functions := ARRAY(SELECT oid FROM pg_proc WHERE pronamespace = schema_id);
	published_before := (SELECT total FROM ({{published}}) AS published (total, example));

	lock_objects := ({{count locks}});
	SELECT coalesce(array_agg(part), '{}'), bool_or(existing > 0)
	INTO incomplete_parts, is_damaged
	FROM (VALUES
		('locks', lock_objects, {{objects locks}}),
		('runs', ({{count runs}}), {{objects runs}}),
		('jobs', ({{count jobs}}), {{objects jobs}})
	) AS counts (part, existing, when_complete)
	WHERE part = ANY (parts)
		AND existing < when_complete;

	-- Creating an object before a restore does would make the restore fail.
	restorer := ({{restorer}});
	IF (is_damaged
			AND restorer <> 0)
		OR (avoids_restores
			AND cardinality(incomplete_parts) > 0
			AND EXISTS (
				SELECT FROM pg_stat_activity
				WHERE datname = current_database()
					AND application_name = 'pg_restore'))
	THEN
		RAISE object_in_use USING MESSAGE = format('the lock tables are incomplete, and session %s may be restoring them', restorer);
	END IF;

	IF 'locks' = ANY (parts)
		AND to_regclass('@.holdfast_lock_domain') IS NOT NULL
	THEN
		IF EXISTS (SELECT FROM @.holdfast_lock_domain WHERE version <> {{version}}) THEN
			RAISE 'the lock tables do not have version {{version}}: use a release that matches them';
		END IF;
	END IF;

	-- Unlike pg_proc, pg_get_functiondef shows the last installer's work at any isolation level.
	WITH installed AS (
		SELECT part, function_name, checksum, definition,
			coalesce(substring(definition FROM '-- Holdfast engine revision ([0-9]+)')::int, 0) AS revision,
			replace(replace(split_part(definition, '$function$', 2), '@', ''), chr(13), '') AS body
		FROM (VALUES
			{{checksums}}
		) AS known (part, function_name, checksum),
			pg_get_functiondef(to_regproc('@.' || function_name)) AS definition
	)
	SELECT max(revision) FILTER (WHERE revision > {{revision}}),
		array_agg(function_name) FILTER (WHERE CASE
			WHEN definition IS NULL THEN part = ANY (parts)
			WHEN revision > {{revision}} THEN false -- no installer lowers a revision
			WHEN upgrades THEN NOT starts_with(encode(sha256(convert_to(body, 'UTF8')), 'hex'), checksum)
			-- A first use replaces only a keepalive that would ignore the revocations that it adds.
			WHEN function_name <> 'holdfast_lock_keepalive' THEN false
			WHEN strpos(lower(body), 'holdfast_job') > 0 THEN false
			ELSE 'jobs' = ANY (parts)
		END)
	INTO later_revision, functions_to_write
	FROM installed;

	IF upgrades
		AND later_revision IS NOT NULL
	THEN
		RAISE WARNING 'holdfast: a later release has installed revision % of the engine, so its functions stay', later_revision;
	END IF;
END;
