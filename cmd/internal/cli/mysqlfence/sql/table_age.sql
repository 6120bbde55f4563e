-- The microseconds since the start of the second in which the table of records was created.
SELECT TIMESTAMPDIFF(MICROSECOND, create_time, NOW(6)) FROM information_schema.TABLES
WHERE table_schema = DATABASE() AND table_name = 'holdfast_gate_connection'
