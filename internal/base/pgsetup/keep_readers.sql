-- pg_dump fails if it cannot read one table, so each role that could read them all gets the new ones too.
DECLARE
	added oid[] := ARRAY(
		SELECT oid FROM pg_class
		WHERE relkind IN ('r', 'S')
			AND starts_with(relname, 'holdfast_')
			AND pg_has_role(relowner, 'USAGE')
			AND oid <> ALL (earlier_tables));
	readers name[];
	reader name;
	place regnamespace;
	shut_out text;
	unreadable text;
BEGIN
	FOR place IN SELECT DISTINCT relnamespace FROM pg_class WHERE oid = ANY (added) LOOP
		WITH dumped AS MATERIALIZED (
			SELECT c.oid, relnamespace, relowner, relrowsecurity, relforcerowsecurity
			FROM pg_class AS c
			JOIN pg_namespace AS n ON n.oid = relnamespace
			WHERE relkind IN ('r', 'p', 'S')
				AND c.oid <> ALL (added)
				AND nspname !~ '^(pg_|information_schema$)'
				AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
		), able AS MATERIALIZED (
			SELECT r.oid, rolname
			FROM pg_roles AS r
			WHERE rolname !~ '^pg_'
				AND NOT pg_has_role(r.oid, current_user, 'USAGE')
				AND pg_has_role(r.oid, to_regrole('pg_read_all_data'), 'USAGE') IS NOT TRUE
				-- Before the first table, only default privileges show who is meant to read.
				AND (EXISTS (TABLE dumped)
					OR r.oid IN (
						SELECT grantee FROM pg_default_acl, aclexplode(defaclacl)
						WHERE defaclobjtype = 'r'
							AND privilege_type = 'SELECT'))
				AND NOT EXISTS (
					SELECT FROM dumped AS d
					WHERE NOT has_schema_privilege(r.oid, relnamespace, 'USAGE')
						OR NOT has_table_privilege(r.oid, d.oid, 'SELECT')
						OR (relrowsecurity
							AND NOT rolbypassrls
							AND (relforcerowsecurity OR NOT pg_has_role(r.oid, relowner, 'USAGE'))))
		)
		-- A role that inherits from another one needs no grant, so its access ends with the membership.
		SELECT coalesce(array_agg(rolname ORDER BY rolname), '{}') INTO readers
		FROM able AS r
		WHERE NOT EXISTS (SELECT FROM able AS g WHERE g.oid <> r.oid AND pg_has_role(r.oid, g.oid, 'USAGE'));

		SELECT string_agg(quote_ident(each_reader), ', ') INTO shut_out
		FROM unnest(readers) AS each_reader
		WHERE NOT has_schema_privilege(each_reader, place, 'USAGE');
		IF shut_out IS NOT NULL THEN
			-- Without the grant option, GRANT would only warn.
			IF NOT has_schema_privilege(place, 'USAGE WITH GRANT OPTION') THEN
				RAISE insufficient_privilege USING CONSTRAINT = 'holdfast_has_remedy', MESSAGE = format(
					'nothing was changed, because new tables in schema %1$s would make pg_dump fail for %2$s; as %3$s, run: GRANT USAGE ON SCHEMA %1$s TO %2$s',
					place, shut_out, (SELECT nspowner::regrole FROM pg_namespace WHERE oid = place));
			END IF;
			EXECUTE format('GRANT USAGE ON SCHEMA %s TO %s', place, shut_out);
		END IF;

		FOREACH reader IN ARRAY readers LOOP
			SELECT string_agg(oid::regclass::text, ', ') INTO unreadable
			FROM pg_class
			WHERE oid = ANY (added)
				AND relnamespace = place
				AND NOT has_table_privilege(reader, oid, 'SELECT');
			CONTINUE WHEN unreadable IS NULL;
			EXECUTE format('GRANT SELECT ON %s TO %I', unreadable, reader);
			RAISE LOG 'holdfast: role % could read every table, and may also read the new ones in schema %', reader, place;
		END LOOP;
	END LOOP;
END;
