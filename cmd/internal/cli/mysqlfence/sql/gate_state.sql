-- Whether the current database has any procedure of a gate, whether a relay can use that gate,
-- whether it knows suspects, and whether there is a second gate.
SELECT routines.total > 0,
  found.of_gate >= 7 AND routines.for_relays >= 9,
  found.of_suspects = 1 AND routines.for_suspects = 5,
  EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = CONCAT(DATABASE(), '_holdfast') AND table_name = 'holdfast_gate')
FROM (
  SELECT COUNT(IF(LOCATE('holdfast_gate', table_name) = 1, 1, NULL)) AS of_gate,
    COUNT(IF(table_name = 'holdfast_suspect', 1, NULL)) AS of_suspects
  FROM information_schema.TABLES WHERE table_schema = DATABASE()
) AS found, (
  SELECT COUNT(*) AS total,
    -- A comment is "holdfast revision N".
    COUNT(IF(routine_name <> 'holdfast_inspect' AND SUBSTRING(routine_comment, 19) >= 4, 1, NULL)) AS for_relays,
    COUNT(IF(routine_name = 'holdfast_arm' AND SUBSTRING(routine_comment, 19) >= 5
      OR routine_name IN ('holdfast_find_suspect', 'holdfast_adopt', 'holdfast_admit_unrecorded', 'holdfast_sign_off'), 1, NULL)) AS for_suspects
  FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND LOCATE('holdfast_', routine_name) = 1
) AS routines
