-- Gives new objects the rights and the owner of the older ones, whichever role has created them. So
-- applications and backups need no new grant, and one role can still upgrade everything.
DECLARE
	created record;
	inherited record;
BEGIN
	FOR created IN
		SELECT CASE relkind WHEN 'S' THEN 'SEQUENCE' WHEN 'v' THEN 'VIEW' ELSE 'TABLE' END AS kind,
			oid::regclass::text AS object_name,
			false AS is_definer
		FROM pg_class
		WHERE model.oid IS NOT NULL
			AND relnamespace = schema_id
			AND relkind IN ('r', 'S', 'v')
			AND (relname = ANY (own_names) OR relname ~ own_pattern)
			AND oid <> ALL (existing_relations)
		UNION ALL
		SELECT 'ROUTINE', oid::regprocedure::text, prosecdef
		FROM pg_proc
		WHERE model.oid IS NOT NULL
			AND pronamespace = schema_id
			AND (proname = ANY (own_names) OR proname ~ own_pattern)
			AND oid <> ALL (existing_functions)
	LOOP
		FOR inherited IN
			SELECT privilege_type, grantee
			FROM aclexplode(coalesce(model.relacl, acldefault('r', model.relowner)))
			WHERE CASE
				WHEN created.kind = 'ROUTINE' THEN false
				WHEN privilege_type = 'SELECT' THEN true -- pg_dump fails unless it can read everything
				WHEN created.kind = 'VIEW' THEN false
				WHEN model.relname = 'holdfast_gate_mark' THEN false -- the gate's users need not be the engine's
				WHEN created.kind = 'SEQUENCE' THEN privilege_type = 'UPDATE' -- which allows nextval and setval
				ELSE privilege_type <> 'TRIGGER' -- a trigger could run with the rights of the gate's owner
			END
			UNION ALL
			SELECT privilege_type, grantee
			FROM aclexplode(coalesce(model_function.proacl, acldefault('f', model_function.proowner)))
			WHERE created.kind = 'ROUTINE'
		LOOP
			EXECUTE format('GRANT %s ON %s %s TO %s',
				inherited.privilege_type, replace(created.kind, 'VIEW', 'TABLE'), created.object_name,
				CASE inherited.grantee WHEN 0 THEN 'PUBLIC' ELSE inherited.grantee::regrole::text END);
		END LOOP;

		CONTINUE WHEN NOT pg_has_role(model.relowner, 'USAGE'); -- this role would lose its own rights
		BEGIN
			EXECUTE format('ALTER %s %s OWNER TO %s', created.kind, created.object_name, model.relowner::regrole);
		EXCEPTION WHEN insufficient_privilege THEN
			-- That owner lacks CREATE on the schema. No function may keep an administrator's rights.
			IF created.is_definer THEN
				RAISE;
			END IF;
		END;
	END LOOP;
END;
