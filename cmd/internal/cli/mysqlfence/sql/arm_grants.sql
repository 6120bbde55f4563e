-- Whether another user has a grant on holdfast_arm itself. Only administrators may read this table.
SELECT COUNT(*) > 0 FROM mysql.procs_priv
WHERE db = DATABASE() AND routine_name = 'holdfast_arm' AND CAST(CONCAT(user, '@', host) AS BINARY) <> CAST(CURRENT_USER() AS BINARY)
