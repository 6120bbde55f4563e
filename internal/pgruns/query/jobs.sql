-- The next 500 names after $2 that begin with $1, each with its status if it is a job. Every job has
-- a row in holdfast_lock, but most of those rows may belong to plain locks, so the names come from
-- the jobs' own tables. The recursion steps from one name to the next, and skips their runs.
WITH RECURSIVE with_runs (lock) AS (
	SELECT min(lock) FROM @.holdfast_run
	WHERE lock >= $1::text
		AND lock > $2::text
	UNION ALL
	SELECT (SELECT min(lock) FROM @.holdfast_run WHERE lock > previous.lock)
	FROM with_runs AS previous
	WHERE starts_with(previous.lock, $1::text)
), names AS (
	(SELECT lock FROM with_runs LIMIT 500)
	UNION (
		SELECT lock FROM @.holdfast_job
		WHERE lock >= $1::text
			AND lock > $2::text
		ORDER BY lock
		LIMIT 500)
	UNION (
		SELECT DISTINCT lock FROM @.holdfast_job_unstarted
		WHERE lock >= $1::text
			AND lock > $2::text
		ORDER BY lock
		LIMIT 500)
	ORDER BY lock
	LIMIT 500
)
SELECT json_agg(json_build_object('Name', lock, 'Status', @.holdfast_job_status(lock, $3::int)) ORDER BY lock)
FROM names
WHERE starts_with(lock, $1::text)
