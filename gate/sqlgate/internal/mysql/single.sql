-- Two gates of one database would not fence the holders of each other. MySQL has no IF outside a procedure,
-- and this check must leave none behind, so it fails by naming a column that does not exist.
SET @holdfast_query = IF(
  NOT EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = DATABASE() AND table_name = 'holdfast_gate')
  AND (EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = CONCAT(DATABASE(), '_holdfast') AND table_name = 'holdfast_gate')
    OR EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = TRIM(TRAILING '_holdfast' FROM DATABASE()) AND table_name = 'holdfast_gate')),
  CONCAT('DO `ZHF30: this would be a second gate: run the script in database ',
    REPLACE(IF(RIGHT(DATABASE(), 9) = '_holdfast', TRIM(TRAILING '_holdfast' FROM DATABASE()), CONCAT(DATABASE(), '_holdfast')), '`', '``'), '`'),
  'DO 0')//

PREPARE holdfast_query FROM @holdfast_query//

EXECUTE holdfast_query//

DEALLOCATE PREPARE holdfast_query//
