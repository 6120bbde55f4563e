-- Fills the new columns of the runs, and ends those that have no end. It writes only the rows that change, and does
-- so before the indexes are built, because all calls wait for it.

-- Every holder has gone, so a run without an end was lost when its lease ended.
UPDATE @.holdfast_outcome AS run
SET outcome = CASE outcome WHEN 'starting' THEN 'not-started' ELSE 'lost' END,
	ended = greatest(started, least(
		now(),
		(SELECT lost FROM @.holdfast_job_note WHERE (lock, number) = (run.lock, run.number)),
		(SELECT heard + ttl FROM @.holdfast_lock_request JOIN @.holdfast_lock_session ON id = session
		WHERE (lock, state, number) = (run.lock, 'held', run.number)))),
	forget = now() + remember,
	cause = (
		SELECT 'expired' FROM @.holdfast_lock_request
		WHERE (lock, state, number) = (run.lock, 'held', run.number))
WHERE ended IS NULL;

-- A failure to start becomes attempt 0. A lost run has replaced an earlier one of its key.
WITH unconfirmed AS (DELETE FROM @.holdfast_outcome WHERE outcome = 'not-started' RETURNING *)
INSERT INTO @.holdfast_outcome
	(lock, key, attempt, outcome, cause, is_failing, label, host, schedule, remember, started, ended, forget)
SELECT DISTINCT ON (lock, key)
	lock, key, 0, 'not-started', nullif(reason, ''), true, label, host, '', forget - ended, ended, ended, forget
FROM (
	SELECT lock, key, label, host, reason, ended, forget FROM @.holdfast_job_unstarted
	UNION ALL
	SELECT lock, key, label, host, '', ended, forget FROM unconfirmed) AS failure
WHERE NOT EXISTS (SELECT FROM @.holdfast_job WHERE lock = failure.lock AND retired IS NOT NULL)
	AND NOT EXISTS (
		SELECT FROM @.holdfast_outcome
		WHERE (lock, key, outcome) = (failure.lock, failure.key, 'lost')
			AND ended > failure.ended)
ORDER BY lock, key, ended DESC;

-- With old statistics, the planner may expect one row and read a whole table for each.
PERFORM set_config('enable_nestloop', 'off', true);
UPDATE @.holdfast_outcome AS run
SET cause = judged.cause,
	is_failing = judged.is_failing
FROM (
	SELECT old_run.ctid AS row_id,
		CASE WHEN old_run.outcome = 'lost' THEN coalesce(revocation.cause, note.cause, old_run.cause) END AS cause,
		old_run.outcome <> 'succeeded'
			AND retry.attempt IS NULL
			AND note.dismissed IS NOT TRUE
			AND old_run.number > coalesce(job.dismissed, 0)
			AND job.retired IS NULL AS is_failing
	FROM @.holdfast_outcome AS old_run
	LEFT JOIN @.holdfast_job AS job ON job.lock = old_run.lock
	LEFT JOIN @.holdfast_job_note AS note
		ON (note.lock, note.number) = (old_run.lock, old_run.number)
		AND (note.dismissed OR note.cause IS NOT NULL)
	LEFT JOIN @.holdfast_job_revocation AS revocation
		ON (revocation.lock, revocation.number) = (old_run.lock, old_run.number)
		AND revocation.due <= old_run.ended
	LEFT JOIN @.holdfast_outcome AS retry
		ON (retry.lock, retry.key, retry.attempt) = (old_run.lock, old_run.key, old_run.attempt + 1)
		AND retry.attempt > 1
	WHERE old_run.attempt > 0
		AND (old_run.outcome <> 'succeeded'
			OR old_run.is_failing)) AS judged
WHERE run.ctid = judged.row_id
	AND (run.cause, run.is_failing) IS DISTINCT FROM (judged.cause, judged.is_failing);
PERFORM set_config('enable_nestloop', NULL, true);

UPDATE @.holdfast_outcome SET number = NULL WHERE number = 0; -- the former names of renamed keys

-- An origin only improves the answer to a duplicate, and writing each one would take as long as copying the runs.
UPDATE @.holdfast_outcome AS run
SET origin = note.origin
FROM (
	SELECT ctid AS row_id, lock, number FROM @.holdfast_outcome
	ORDER BY schedule <> '' DESC, started DESC
	LIMIT 5000) AS newest
JOIN @.holdfast_job_note AS note USING (lock, number)
WHERE run.ctid = newest.row_id
	AND note.origin IS NOT NULL;
