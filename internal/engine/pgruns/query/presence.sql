-- What schema $1 has: the 'old' engine of 0.15.0 or earlier, an 'installed' one, or 'nothing'. It needs no rights.
SELECT CASE
	WHEN bool_or(name = 'holdfast_lock') THEN 'old'
	WHEN count(*) > 0 THEN 'installed'
	ELSE 'nothing'
END
FROM (
	SELECT relname, relnamespace FROM pg_class WHERE relname IN ('holdfast_lock', 'holdfast_epoch')
	UNION ALL
	SELECT proname, pronamespace FROM pg_proc WHERE proname = 'holdfast_version'
) AS objects (name, namespace)
WHERE namespace = (SELECT oid FROM pg_namespace WHERE nspname = $1::text)
