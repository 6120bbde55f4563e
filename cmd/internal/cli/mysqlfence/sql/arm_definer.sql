-- Whether the server is MariaDB, and whether this user has installed holdfast_arm and raised every mark.
SELECT LOCATE('MariaDB', VERSION()) > 0,
  CAST(definer AS BINARY) = CAST(CURRENT_USER() AS BINARY) AND NOT EXISTS (
    SELECT 1 FROM holdfast_gate_mark WHERE SUBSTRING_INDEX(raised_by, '@', 1) <> CAST(SUBSTRING_INDEX(USER(), '@', 1) AS BINARY))
FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND routine_name = 'holdfast_arm'
