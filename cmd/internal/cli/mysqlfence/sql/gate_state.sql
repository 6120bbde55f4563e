-- Whether the current database has any part of a MySQL gate, and whether it has all that a relay needs.
-- The MariaDB gate has no holdfast_gate_writer.
SELECT routines.total > 0 OR found.of_writers > 0,
  found.of_gate >= 7 AND found.of_suspects = 1 AND routines.with_revision >= 9 AND routines.for_suspects = 4
FROM (
  SELECT COUNT(IF(LOCATE('holdfast_gate', table_name) = 1, 1, NULL)) AS of_gate,
    COUNT(IF(table_name = 'holdfast_gate_writer', 1, NULL)) AS of_writers,
    COUNT(IF(table_name = 'holdfast_suspect', 1, NULL)) AS of_suspects
  FROM information_schema.TABLES WHERE table_schema = DATABASE()
) AS found, (
  SELECT COUNT(*) AS total,
    -- A comment is "holdfast revision N".
    COUNT(IF(routine_name <> 'holdfast_inspect' AND SUBSTRING(routine_comment, 19) >= 4, 1, NULL)) AS with_revision,
    COUNT(IF(routine_name IN ('holdfast_find_suspect', 'holdfast_adopt', 'holdfast_admit_unrecorded', 'holdfast_sign_off'), 1, NULL)) AS for_suspects
  FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND LOCATE('holdfast_', routine_name) = 1
) AS routines
