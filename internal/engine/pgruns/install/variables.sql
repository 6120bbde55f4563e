schema_name text := btrim('@', '"');
schema_id oid;
own_relations text[] := {{relations}};
own_functions text[] := {{functions}};
-- Of 0.15.0 and earlier.
old_names text := '^holdfast_(lock|run|job)(_|$)';
old_table_names text := '^holdfast_(lock|lock_(domain|session|request)|run|job|job_(note|unstarted|revocation))$';
-- Together, these match the objects of the engine and the gate. Others may share the schema.
own_names text[] := own_relations || own_functions;
own_pattern text := concat_ws('|', old_names,
	CASE WHEN upgrades THEN '^holdfast_(gate|guard|join|evict|arm|carry|fence|leave|unguarded)' END);
old_tables text; -- those of 0.15.0 or earlier, as a list
is_usable boolean := false; -- only a client asks
