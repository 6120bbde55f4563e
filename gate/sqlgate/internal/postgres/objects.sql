-- Describes the objects named holdfast_gate* in schema $1. to_regnamespace could answer from a stale cache.
WITH namespace AS (SELECT oid FROM pg_namespace WHERE nspname = $1)
SELECT format('column %s %s %s%s', c.relname, a.attname,
	replace(format_type(a.atttypid, a.atttypmod), '"', ''), -- a role may have quote_all_identifiers
	CASE WHEN a.attnotnull THEN ' not null' ELSE '' END), ''
FROM pg_class AS c JOIN pg_attribute AS a ON a.attrelid = c.oid
WHERE c.relnamespace = (TABLE namespace) AND c.relname LIKE 'holdfast\_gate%' AND c.relkind IN ('r', 'p', 'v', 'm', 'f') AND a.attnum > 0 AND NOT a.attisdropped
UNION ALL
SELECT format('key %s %s', c.relname, (SELECT string_agg(a.attname, ', ' ORDER BY k.place) FROM unnest(x.indkey::int2[]) WITH ORDINALITY AS k (attnum, place)
	JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attnum = k.attnum)), ''
FROM pg_class AS c JOIN pg_index AS x ON x.indrelid = c.oid AND x.indisprimary
WHERE c.relnamespace = (TABLE namespace) AND c.relname LIKE 'holdfast\_gate%'
UNION ALL
SELECT format('trigger %s on %s: %s %s %s %s', t.tgname, c.relname, p.proname, t.tgtype, t.tgenabled, CASE WHEN t.tginitdeferred THEN 'deferred' ELSE '' END), ''
FROM pg_class AS c JOIN pg_trigger AS t ON t.tgrelid = c.oid JOIN pg_proc AS p ON p.oid = t.tgfoid
WHERE c.relnamespace = (TABLE namespace) AND c.relname LIKE 'holdfast\_gate%' AND NOT t.tgisinternal
UNION ALL
SELECT 'function ' || p.proname, p.prosrc
FROM pg_proc AS p WHERE p.pronamespace = (TABLE namespace) AND p.proname LIKE 'holdfast\_gate%'
