-- The guarded tables of a database, whose name is given in hexadecimal.
-- A user without the right TRIGGER sees none.
SELECT DISTINCT event_object_table
FROM information_schema.TRIGGERS
WHERE trigger_schema = CONVERT(x'%x' USING utf8mb4) AND LOCATE('holdfast_guard_', trigger_name) = 1
