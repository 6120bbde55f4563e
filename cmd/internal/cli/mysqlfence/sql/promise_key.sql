-- The key of a promise in the present table of records, as holdfast_read_promise computes it.
-- Format argument: the name of the gate's database.
SELECT IFNULL(MAX(CONCAT('promise ', LEFT(SHA2(CONCAT(@holdfast_started, FLOOR(UNIX_TIMESTAMP(create_time))), 256), 24))), 'promise unknown')
FROM information_schema.TABLES WHERE table_schema = _utf8mb4 x'%x' AND table_name = 'holdfast_gate_connection'
