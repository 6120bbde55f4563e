-- Restores ENABLE ALWAYS on this role's tables. pg_restore --disable-triggers turns it into a plain ENABLE.
DECLARE
	t record;
BEGIN
	FOR t IN SELECT g.tgname, g.tgrelid::regclass AS target
		FROM pg_trigger AS g JOIN pg_proc AS p ON p.oid = g.tgfoid JOIN pg_class AS c ON c.oid = g.tgrelid
		WHERE p.pronamespace = to_regnamespace('"holdfast"') AND starts_with(p.proname, 'holdfast_') AND pg_has_role(c.relowner, 'USAGE')
		AND (g.tgenabled = 'O' OR g.tgenabled <> 'A' AND starts_with(c.relname, 'holdfast_'))
	LOOP
		EXECUTE format('ALTER TABLE %s ENABLE ALWAYS TRIGGER %I', t.target, t.tgname);
	END LOOP;
END;
