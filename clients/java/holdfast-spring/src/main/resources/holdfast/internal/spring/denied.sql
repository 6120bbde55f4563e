-- Whether the role lacks a right to the gate. The placeholder stands for its schema.
SELECT bool_or(NOT has_schema_privilege(n.oid, 'USAGE') OR NOT has_table_privilege(c.oid, needed)
	OR EXISTS (SELECT FROM pg_catalog.pg_proc AS p WHERE p.pronamespace = n.oid
		AND p.proname IN ('holdfast_arm', 'holdfast_fence') AND NOT has_function_privilege(p.oid, 'EXECUTE')))
FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace,
	unnest(ARRAY['SELECT', 'INSERT', CASE c.relname WHEN 'holdfast_gate_step' THEN 'DELETE' ELSE 'UPDATE' END]) AS needed
WHERE n.nspname = '%s' AND NOT pg_is_in_recovery()
	AND c.relname IN ('holdfast_gate', 'holdfast_gate_mark', 'holdfast_gate_intent', 'holdfast_gate_step')
