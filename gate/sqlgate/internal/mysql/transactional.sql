-- A table that cannot roll back would keep the write that its guard refuses. This check needs no
-- procedure, so it fails by naming a column that does not exist.
SET @holdfast_query = IFNULL(
  (SELECT CONCAT('DO `ZHF30: the table is ', MIN(t.engine), ', and would keep a refused write: convert it with ALTER TABLE and ENGINE=InnoDB`')
    FROM information_schema.TABLES t JOIN information_schema.ENGINES e ON e.engine = t.engine
    WHERE t.table_schema = DATABASE() AND e.transactions <> 'YES'
      AND IF(@@lower_case_table_names, CAST(LOWER(t.table_name) AS BINARY) = CAST(LOWER({{table}}) AS BINARY), CAST(t.table_name AS BINARY) = CAST({{table}} AS BINARY))),
  'DO 0')//

PREPARE holdfast_query FROM @holdfast_query//

EXECUTE holdfast_query//

DEALLOCATE PREPARE holdfast_query//
