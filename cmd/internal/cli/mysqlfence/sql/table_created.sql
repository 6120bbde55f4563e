-- When a table was created or rebuilt, or 0 if it does not exist, and whether that was in this second.
-- The arguments are its database and its name, in hexadecimal.
SELECT IFNULL(MAX(UNIX_TIMESTAMP(create_time)), 0), IFNULL(MAX(create_time = NOW()), FALSE)
FROM information_schema.TABLES
WHERE table_schema = CONVERT(x'%x' USING utf8mb4) AND table_name = CONVERT(x'%x' USING utf8mb4)
