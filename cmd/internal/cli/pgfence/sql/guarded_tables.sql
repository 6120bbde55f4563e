-- The guarded tables as JSON, with the OID of each and that of its gate's trigger function.
SELECT json_agg(json_build_object('schema', n.nspname, 'name', c.relname, 'id', c.oid, 'gate', gate.oid))::text
FROM pg_trigger AS t
JOIN pg_class AS c ON c.oid = t.tgrelid
JOIN pg_namespace AS n ON n.oid = c.relnamespace
JOIN pg_proc AS called ON called.oid = t.tgfoid
JOIN pg_proc AS gate ON gate.proname = 'holdfast_guard' AND gate.pronamespace = called.pronamespace
WHERE t.tgname = 'holdfast_guard' AND t.tgparentid = 0 AND t.tgenabled <> 'D' AND c.relpersistence <> 't'
