-- Whether this user has installed holdfast_arm.
SELECT CAST(definer AS BINARY) = CAST(CURRENT_USER() AS BINARY)
FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND routine_name = 'holdfast_arm'
