-- Like objects.sql, but it also counts the triggers, and a keepalive that leaves out revoked grants.
-- A restore of an older dump removes those.
SELECT count(*) FROM (
	SELECT relname, relnamespace FROM pg_class
	UNION ALL
	SELECT proname, pronamespace FROM pg_proc
	UNION ALL
	SELECT tgname, relnamespace FROM pg_trigger
	JOIN pg_class AS c ON c.oid = tgrelid
	WHERE relname IN ('holdfast_run', 'holdfast_lock_session')
	UNION ALL
	SELECT $2::text::name, pronamespace FROM pg_proc
	WHERE proname = 'holdfast_lock_keepalive'
		AND strpos(prosrc, $2::text) > 0
) AS objects
WHERE relname >= $2::text::name
	AND relname < ($2::text || '~')::name
	AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = $1::text)
