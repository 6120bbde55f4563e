-- Names the declared jobs with the prefix $1, and the first $2 jobs that have a failed key.
WITH failing AS MATERIALIZED (
	SELECT DISTINCT lock FROM @.holdfast_failures WHERE lock >= $1::text AND starts_with(lock, $1::text)
)
SELECT json_build_object(
	'Declared', (SELECT json_agg(lock) FROM @.holdfast_jobs WHERE declared IS NOT NULL AND starts_with(lock, $1::text)),
	'Failing', (SELECT json_agg(lock) FROM (SELECT lock FROM failing ORDER BY lock LIMIT $2::int) AS listed),
	'FailingCount', (SELECT count(*) FROM failing))
