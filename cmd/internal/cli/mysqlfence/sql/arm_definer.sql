-- Whether the server is MariaDB, and whether this user has installed holdfast_arm.
SELECT LOCATE('MariaDB', VERSION()) > 0, CAST(definer AS BINARY) = CAST(CURRENT_USER() AS BINARY)
FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND routine_name = 'holdfast_arm'
