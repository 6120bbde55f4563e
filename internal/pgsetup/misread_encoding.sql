coalesce(
	nullif(nullif(getdatabaseencoding()::text, 'UTF8'), 'SQL_ASCII'),
	(SELECT min(configured)
	FROM pg_db_role_setting, unnest(setconfig) AS entry, substring(entry FROM '^client_encoding=(.*)') AS configured
	WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
		AND pg_encoding_to_char(pg_char_to_encoding(configured)) NOT IN ('', 'UTF8', 'SQL_ASCII')))
