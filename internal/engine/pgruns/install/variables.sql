schema_name text := btrim('@', '"');
schema_id oid;
own_relations text[] := {{relations}};
own_functions text[] := {{functions}};
old_names text := '^holdfast_(lock|run|job)(_|$)';
-- Matches the objects of the engine and the gate. Others may share the schema.
own_names text := concat_ws('|', old_names, '^(' || array_to_string(own_relations || own_functions, '|') || ')$',
	CASE WHEN upgrades THEN '^holdfast_(gate|guard|join|evict|arm|carry|fence|leave|unguarded)' END);
old_tables text; -- those of 0.15.0 or earlier, as a list
is_usable boolean := false; -- only a client asks
