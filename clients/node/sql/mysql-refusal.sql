/* CONVERT gives the text one collation. Under EMPTY_STRING_IS_NULL, an empty literal would make it null. */
SELECT CONVERT(CASE
  WHEN is_here AND (is_apart OR is_in_application) THEN CONCAT(
    'ZHF30: databases ', DATABASE(), ' and ', IF(is_apart, CONCAT(DATABASE(), _utf8mb4'_holdfast'), TRIM(TRAILING _utf8mb4'_holdfast' FROM DATABASE())),
    ' both have a gate, and the holders of one would not fence those of the other: stop the jobs, and drop the tables and procedures',
    ' named holdfast_* in one of them (see Two gates in docs/gates/mysql.md)')
  /* A corrected procedure declares its data access, which is shown even to users who may not read its body. */
  WHEN IF(is_apart,
    EXISTS (SELECT 1 FROM information_schema.ROUTINES WHERE routine_schema = CONCAT(DATABASE(), _utf8mb4'_holdfast')
      AND routine_name IN ('holdfast_arm', 'holdfast_guard', 'holdfast_outcome') AND sql_data_access = 'CONTAINS SQL'),
    EXISTS (SELECT 1 FROM information_schema.ROUTINES WHERE routine_schema = DATABASE()
      AND routine_name IN ('holdfast_arm', 'holdfast_guard', 'holdfast_outcome') AND sql_data_access = 'CONTAINS SQL')) THEN CONCAT(
    'ZHF32: the gate in database ', DATABASE(), IF(is_apart, _utf8mb4'_holdfast', SPACE(0)), ' is outdated: it lacks the corrections of release 0.13.0,',
    ' and may accept a stale write: as the user who installed it, run holdfast gate sql install')
  ELSE SPACE(0)
END USING utf8mb4) AS refusal
FROM (SELECT
  EXISTS (SELECT 1 FROM information_schema.TABLES
    WHERE table_schema = DATABASE() AND table_name = 'holdfast_gate') AS is_here,
  EXISTS (SELECT 1 FROM information_schema.TABLES
    WHERE table_schema = CONCAT(DATABASE(), _utf8mb4'_holdfast') AND table_name = 'holdfast_gate') AS is_apart,
  RIGHT(DATABASE(), 9) = _utf8mb4'_holdfast' AND EXISTS (SELECT 1 FROM information_schema.TABLES
    WHERE table_schema = TRIM(TRAILING _utf8mb4'_holdfast' FROM DATABASE()) AND table_name = 'holdfast_gate') AS is_in_application
) AS gates
