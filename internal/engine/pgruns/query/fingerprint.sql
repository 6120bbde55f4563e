-- A checksum of Holdfast's functions in schema $1, or no row if the engine has none there.
SELECT to_json(encode(sha256(convert_to(string_agg(prosrc, '' ORDER BY oid), 'UTF8')), 'hex'))
FROM pg_proc
WHERE pronamespace = (SELECT oid FROM pg_namespace WHERE nspname = $1::text)
	AND starts_with(proname, 'holdfast_')
HAVING bool_or(proname IN ('holdfast_acquire', 'holdfast_lock_acquire'))
