-- The triggers on this role's tables that have lost ENABLE ALWAYS, as after pg_restore --disable-triggers.
SELECT g.tgname, g.tgrelid::regclass AS target
FROM pg_trigger AS g JOIN pg_proc AS p ON p.oid = g.tgfoid JOIN pg_class AS c ON c.oid = g.tgrelid
WHERE p.pronamespace = to_regnamespace('"holdfast"')
	AND starts_with(p.proname, 'holdfast_')
	AND pg_has_role(c.relowner, 'USAGE')
	AND p.proname <> 'holdfast_job_observe' -- those of an engine of 0.15.0 or earlier must not fire on a logical replica
	AND (g.tgenabled = 'O' OR (g.tgenabled <> 'A' AND starts_with(c.relname, 'holdfast_')))
