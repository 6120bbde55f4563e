-- Tells the runs of two applications apart, which share a database and so its keys.
--
-- An origin is recorded with each run and each scheduler's job, and tells in which schema its application keeps its
-- tables. It is the schema that the address names, or else the search path with which its sessions begin. If "$user"
-- in that path selects an existing schema, ", public, $user=" and the role's name follow.

-- Returns the origin of a client whose address names a schema, which may be empty. It is too slow to be part of
-- each request. reset_val is what the address and the stored settings have given the session. Behind a pooler, its
-- present search path may be one that another client has set.
CREATE OR REPLACE FUNCTION @.holdfast_origin(named_schema text)
RETURNS text LANGUAGE plpgsql STABLE AS $body$
BEGIN
	RETURN coalesce(nullif(named_schema, ''), (
		SELECT reset_val || CASE
			WHEN reset_val ~ '^[ "]*[$]user'
				AND current_user <> 'holdfast'
				AND EXISTS (
					SELECT FROM pg_namespace
					WHERE nspname = current_user
						AND has_schema_privilege(oid, 'USAGE'))
			THEN ', public, $user=' || current_user
			ELSE ''
		END
		FROM pg_settings
		WHERE name = 'search_path'));
END
$body$;

-- Returns the schemas of a run's origin and of the caller's, or null if they may be one application's.
CREATE OR REPLACE FUNCTION @.holdfast_differing_schemas(run_origin text, own_origin text)
RETURNS json LANGUAGE plpgsql STABLE AS $body$
BEGIN
	IF (run_origin NOT IN ('', own_origin)) IS NOT TRUE THEN
		RETURN NULL;
	END IF;

	RETURN (
		WITH parsed AS (
			SELECT is_run,
				-- The role's schema may have been renamed since.
				(SELECT nspname::text FROM pg_namespace
				WHERE nspname = split_part(origin, ', public, $user=', 2)::name) AS role_schema,
				-- The first schema of the search path that is the same for all roles.
				coalesce((
					SELECT schema_name
					FROM unnest(string_to_array(origin, ',')) WITH ORDINALITY AS path (item, place),
						lower(btrim(item, ' "''')) AS schema_name
					WHERE schema_name NOT IN ('', '$user', 'pg_catalog', 'pg_temp')
					ORDER BY place
					LIMIT 1), 'public') AS first_schema
			FROM (VALUES (true, run_origin), (false, own_origin)) AS origins (is_run, origin)
		), schemas AS (
			SELECT *, coalesce(role_schema, first_schema) COLLATE "default" AS schema_name FROM parsed
		)
		SELECT json_build_object('run', run.schema_name, 'own', own.schema_name)
		FROM schemas AS run, schemas AS own
		WHERE run.is_run
			AND NOT own.is_run
			AND lower(run.schema_name) <> lower(own.schema_name)
			-- One application may use several roles, of which one happens to have a schema.
			AND (run.first_schema <> own.first_schema
				OR (run.role_schema IS NOT NULL
					AND own.role_schema IS NOT NULL)));
END
$body$;
