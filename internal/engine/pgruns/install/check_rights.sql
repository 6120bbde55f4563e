-- Stops before any change if this role cannot finish, and says what another role must run.
DECLARE
	command text := 'holdfast engine install';
	refusal text := CASE WHEN upgrades THEN 'nothing was changed' ELSE format(
		'schema %s lacks the whole engine in revision %s or later, and role %I cannot install it: nothing was changed',
		schema_name, {{protocol}}, current_user) END;
	schema_owner regrole := (SELECT nspowner FROM pg_namespace WHERE oid = schema_id);
	all_owners text;
	other_owners text;
	owner_count int;
	role_names text;
BEGIN
	SELECT string_agg(format('"%s"', given), ', ') INTO role_names
	FROM unnest(job_roles || read_roles) AS given
	WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname::text = given);
	IF role_names IS NOT NULL THEN
		RAISE invalid_parameter_value USING MESSAGE = format('no such role: %s; create it first, or check its spelling and case', role_names);
	END IF;

	-- The command that has the same effect as this script, quoted for a shell.
	SELECT concat(command, string_agg(format(' --%s %s', flag, CASE
		WHEN given ~ '[^A-Za-z0-9_.-]' THEN '''' || replace(given, '''', '''"''"''') || ''''
		ELSE given
	END), '')) INTO command
	FROM (
		SELECT 'schema', schema_name WHERE schema_name <> 'holdfast'
		UNION ALL SELECT 'job-role', unnest(job_roles)
		UNION ALL SELECT 'job-role', current_user WHERE NOT upgrades
			-- A role that has rights on the older tables gets the same on the new ones.
			AND NOT EXISTS (
				SELECT FROM pg_class
				WHERE relnamespace = schema_id
					AND relname IN ('holdfast_request', 'holdfast_lock_request')
					AND has_table_privilege(oid, 'SELECT'))
		UNION ALL SELECT 'read-role', unnest(read_roles)
	) AS flags (flag, given);

	SELECT count(*),
		string_agg(owner_role::text, ' and ' ORDER BY owner_role::text),
		string_agg(owner_role::text, ', ' ORDER BY owner_role::text) FILTER (WHERE NOT pg_has_role(owner_role, 'USAGE'))
	INTO owner_count, all_owners, other_owners
	FROM (
		SELECT relowner::regrole FROM pg_class
		WHERE relnamespace = schema_id
			AND (relname = ANY (own_names) OR relname ~ own_pattern)
		UNION
		SELECT proowner::regrole FROM pg_proc
		WHERE pronamespace = schema_id
			AND (proname = ANY (own_names) OR proname ~ own_pattern)
	) AS owners (owner_role);

	IF other_owners IS NOT NULL
		AND owner_count > 1
	THEN
		RAISE insufficient_privilege USING CONSTRAINT = 'holdfast_has_remedy', MESSAGE = refusal || format(
			', because the objects in schema %s belong to the roles %s; as a superuser, or as this role after an administrator''s GRANT %s TO %I, run: %s',
			schema_name, all_owners, other_owners, current_user, command);
	ELSIF other_owners IS NOT NULL THEN
		RAISE insufficient_privilege USING CONSTRAINT = 'holdfast_has_remedy', MESSAGE = refusal || format(
			', because the objects in schema %s belong to role %s, which can give other roles their rights with --job-role or --read-role; as %2$s, run: %s',
			schema_name, other_owners, command);
	ELSIF schema_id IS NULL
		AND NOT has_database_privilege(current_database(), 'CREATE')
	THEN
		RAISE insufficient_privilege USING CONSTRAINT = 'holdfast_has_remedy', MESSAGE = refusal || format(
			', because role %I lacks CREATE on the database, which belongs to role %s; as %2$s, run: %3$s',
			current_user, (SELECT datdba::regrole FROM pg_database WHERE datname = current_database()), command);
	ELSIF NOT has_schema_privilege(schema_id, 'USAGE')
		OR NOT has_schema_privilege(schema_id, 'CREATE')
	THEN
		RAISE insufficient_privilege USING CONSTRAINT = 'holdfast_has_remedy', MESSAGE = refusal || format(
			', because schema %s belongs to role %s; as %2$s, run: GRANT USAGE, CREATE ON SCHEMA %1$I TO %3$I; then repeat: %4$s',
			schema_name, schema_owner, current_user, command);
	END IF;

	-- Without the grant option, GRANT would only warn.
	SELECT string_agg(quote_ident(given), ', ') INTO role_names
	FROM unnest(job_roles || read_roles) AS given
	WHERE NOT has_schema_privilege(given, schema_id, 'USAGE')
		AND NOT has_schema_privilege(schema_id, 'USAGE WITH GRANT OPTION');
	IF role_names IS NOT NULL THEN
		RAISE insufficient_privilege USING CONSTRAINT = 'holdfast_has_remedy', MESSAGE = refusal || format(
			', because schema %s belongs to role %s; as %2$s, run: GRANT USAGE ON SCHEMA %1$I TO %3$s; then repeat: %4$s',
			schema_name, schema_owner, role_names, command);
	END IF;
END;
