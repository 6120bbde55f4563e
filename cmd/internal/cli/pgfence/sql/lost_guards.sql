-- The tables from guarded_tables.sql ($1) that exist without a working guard, as JSON.
-- Unguarding a table is no loss. It keeps the table and the gate, and drops both triggers.
SELECT coalesce(json_agg(format('%I.%I', was.schema, was.name) ORDER BY was.schema, was.name), '[]')::text
FROM json_to_recordset($1::text::json) AS was (schema name, name name, id oid, gate oid)
JOIN pg_namespace AS n ON n.nspname = was.schema
JOIN pg_class AS c ON c.relnamespace = n.oid AND c.relname = was.name AND c.relkind IN ('r', 'p')
WHERE NOT EXISTS (SELECT FROM pg_trigger AS t WHERE t.tgrelid = c.oid AND t.tgname = 'holdfast_guard' AND t.tgenabled <> 'D')
AND (
	c.oid <> was.id
	OR NOT EXISTS (SELECT FROM pg_proc AS p WHERE p.oid = was.gate)
	OR EXISTS (SELECT FROM pg_trigger AS t WHERE t.tgrelid = c.oid AND t.tgname = 'holdfast_guard_all')
)
