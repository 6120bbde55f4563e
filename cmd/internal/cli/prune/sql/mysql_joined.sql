-- Those of the given locks whose mark a connection has joined, by the named lock of holdfast_join.
-- Arming derives that name from the mark, so without the mark it would not end the connection.
SELECT DISTINCT m.lock_name FROM holdfast_gate_seat s STRAIGHT_JOIN holdfast_gate_mark m FORCE INDEX (PRIMARY)
WHERE m.lock_name IN (%s) AND IS_USED_LOCK(CONCAT(LEFT(SHA2(CONCAT_WS(x'00',
  CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), m.lock_name, m.domain, m.number), 256), 40), s.seat)) IS NOT NULL
