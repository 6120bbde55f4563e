-- Counts the relations and functions of schema $1 whose names begin with $2. It reads the catalogue
-- itself, because a lookup by name may use a cache from before another client's commit.
SELECT count(*) FROM (
	SELECT relname, relnamespace FROM pg_class
	UNION ALL
	SELECT proname, pronamespace FROM pg_proc
) AS objects
WHERE relname >= $2::text::name
	AND relname < ($2::text || '~')::name
	AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = $1::text)
