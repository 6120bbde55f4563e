-- What stands in the way of adding the tables of jobs to schema $1. Asking first keeps each run of an
-- unprivileged role from locking tables, and from leaving an error in the server's log.
SELECT json_build_object(
	'Owners', string_agg(DISTINCT c.relowner::regrole::text, ' and '),
	'Allowed', bool_and(pg_has_role(c.relowner, 'USAGE'))
		AND bool_and(has_schema_privilege(n.oid, 'CREATE'))
		AND current_setting('transaction_read_only') = 'off',
	'Publication', (
		SELECT min(pubname::text)
		FROM pg_publication_tables AS t
		JOIN pg_publication AS p USING (pubname)
		WHERE t.schemaname = $1::text
			AND t.tablename = 'holdfast_lock_session'
			AND current_setting('holdfast.publish', true) IS DISTINCT FROM 'on'
			-- A publication that has a table without naming it takes in new tables too.
			AND NOT EXISTS (
				SELECT FROM pg_publication_rel
				JOIN pg_class AS named ON named.oid = prrelid
				WHERE prpubid = p.oid
					AND named.relname = t.tablename)))
FROM pg_class AS c
JOIN pg_namespace AS n ON n.oid = c.relnamespace
WHERE n.nspname = $1::text
	AND c.relname IN ('holdfast_lock_session', 'holdfast_run')
