-- Gives job_roles the rights to run jobs, and read_roles those to monitor and back up.
DECLARE
	role_name text;
	is_own_schema boolean := starts_with(schema_name, 'holdfast'); -- it has no tables of the application
	owner_role regrole := (SELECT relowner FROM pg_class WHERE oid = to_regclass('@.holdfast_request'));
	functions text := (
		SELECT string_agg(oid::regprocedure::text, ', ') FROM pg_proc
		WHERE pronamespace = schema_id
			AND (proname = ANY (own_names) OR proname ~ own_pattern));
	own_tables text := (
		SELECT string_agg(oid::regclass::text, ', ') FROM pg_class
		WHERE relnamespace = schema_id
			AND relkind = 'r'
			AND (relname = ANY (own_names) OR relname ~ own_pattern));
	own_views text := (
		SELECT string_agg(oid::regclass::text, ', ') FROM pg_class
		WHERE relnamespace = schema_id
			AND relkind = 'v'
			AND (relname = ANY (own_names) OR relname ~ own_pattern));
	-- pg_dump also reads the sequences, and the tables of Holdfast's other components.
	dumped_relations text := (
		SELECT string_agg(oid::regclass::text, ', ') FROM pg_class
		WHERE relnamespace = schema_id
			AND relkind IN ('r', 'S')
			AND pg_has_role(relowner, 'USAGE')
			AND (is_own_schema
				OR starts_with(relname, 'holdfast_')));
BEGIN
	FOREACH role_name IN ARRAY job_roles || read_roles LOOP
		IF has_schema_privilege(schema_id, 'USAGE WITH GRANT OPTION') THEN
			EXECUTE format('GRANT USAGE ON SCHEMA @ TO %I', role_name);
		END IF;
		-- The functions give a role no more than its rights on the tables do.
		EXECUTE format('GRANT EXECUTE ON ROUTINE %s TO %I', functions, role_name);
		EXECUTE format('GRANT SELECT ON %s TO %I', own_views, role_name);
	END LOOP;

	FOREACH role_name IN ARRAY job_roles LOOP
		EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON %s TO %I', own_tables, role_name);
		EXECUTE format('GRANT SELECT, UPDATE ON SEQUENCE @.holdfast_token TO %I', role_name);
	END LOOP;

	FOREACH role_name IN ARRAY read_roles LOOP
		EXECUTE format('GRANT SELECT ON %s TO %I', dumped_relations, role_name);
		-- Otherwise a table that is added later would stop the backups.
		IF is_own_schema THEN
			EXECUTE format('ALTER DEFAULT PRIVILEGES FOR ROLE %s IN SCHEMA @ GRANT SELECT ON TABLES TO %I', owner_role, role_name);
			EXECUTE format('ALTER DEFAULT PRIVILEGES FOR ROLE %s IN SCHEMA @ GRANT SELECT ON SEQUENCES TO %I', owner_role, role_name);
		END IF;
	END LOOP;
END;
