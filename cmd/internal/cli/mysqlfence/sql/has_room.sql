-- Whether the user is so far from its connection limit that one more connection takes none from the command.
SELECT IF(@@max_user_connections <= 0, TRUE, @@max_user_connections >= 8 + (
  SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE CAST(user AS BINARY) = CAST(SUBSTRING_INDEX(USER(), '@', 1) AS BINARY)))
