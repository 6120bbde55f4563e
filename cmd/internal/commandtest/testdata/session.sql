INSERT INTO item SELECT generate_series(1, 100000);
BEGIN;
DELETE FROM item;
ROLLBACK;
SELECT 1 / 0;
DO $$ BEGIN RAISE NOTICE 'größer'; END $$;
COPY item FROM STDIN;
-1
-2
\.
\copy item TO PROGRAM 'cksum'
CREATE INDEX CONCURRENTLY ON item (id);
VACUUM item;
SELECT name, setting FROM pg_settings WHERE source IN ('client', 'session') AND name !~ '^transaction_' ORDER BY 1;
DISCARD ALL;
\set QUIET on
\connect
SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid();
\echo :SERVER_VERSION_NUM :ENCODING
