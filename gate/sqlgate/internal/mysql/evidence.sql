-- A relay cannot record its connections while the tables of the gate are locked or gone. If it then dies, their
-- statements run on. A row without began_by is evidence of that, for one lock or, with an empty name, for all.
-- holdfast_find_suspect replaces it with a row for each connection that may be running such a statement.
-- began_by is the Unix time by which that statement had begun, and later counts those that have followed it.
CREATE TABLE IF NOT EXISTS holdfast_suspect (
  lock_name varbinary(512) NOT NULL, conn bigint unsigned NOT NULL, started varbinary(32), noted_at datetime(6),
  began_by bigint, later int NOT NULL DEFAULT 0, PRIMARY KEY (lock_name, conn)
) ENGINE=InnoDB//

-- A fresh migration drops all tables, but no procedures. Note that now, because the next statements hide it.
SET @holdfast_query = IF(
  EXISTS (SELECT 1 FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND routine_name = 'holdfast_admit')
  AND NOT EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = DATABASE() AND table_name = 'holdfast_gate_connection'),
  'INSERT IGNORE INTO holdfast_suspect (lock_name, conn) VALUES (SPACE(0), CONNECTION_ID())',
  'DO 0')//

PREPARE holdfast_query FROM @holdfast_query//

EXECUTE holdfast_query//

DEALLOCATE PREPARE holdfast_query//
