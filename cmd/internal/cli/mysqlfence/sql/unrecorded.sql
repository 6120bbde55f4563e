-- Lists the busy connections that have no record. Call holdfast_identify first.
-- Format arguments: the application's database, and the previous list, which may only shrink.
SELECT IFNULL(GROUP_CONCAT(id), '') FROM information_schema.PROCESSLIST
WHERE (db = _utf8mb4 x'%[1]x' AND command IN ('Query', 'Execute', 'Bulk_execute') OR command = 'Busy') AND id <> CONNECTION_ID()
  AND ('%[2]s' = '' OR FIND_IN_SET(id, '%[2]s'))
  AND id NOT IN (SELECT conn FROM holdfast_gate_connection WHERE started = @holdfast_started)
