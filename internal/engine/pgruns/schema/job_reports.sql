-- Reads jobs. These functions report facts, and the client judges from them whether a job is overdue.
-- run_reports.sql says why each report is one statement.

-- Describes a job's declaration with the names of the server's API. It is null unless the job is declared or retired.
CREATE OR REPLACE FUNCTION @.holdfast_read_declaration(of_lock text)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (
		SELECT json_build_object(
			'schedule', CASE WHEN declared IS NOT NULL THEN json_build_object(
				'cron', cron,
				'timeZone', time_zone,
				'everyMs', nullif(every_ms, 0),
				'graceMs', nullif(grace_ms, 0),
				'automaticGrace', cron <> '' AND grace_ms = 0,
				'failures', failures,
				'provisional', is_provisional)
			END,
			'retired', retired IS NOT NULL,
			-- A run may end up to 5 s before its occurrence, because its scheduler's clock may be ahead.
			'expectedAfterMs', (1000 * extract(
				epoch FROM greatest(coalesce(last_success, declared) + interval '5 s', restarted)))::bigint)
		FROM @.holdfast_schedule
		WHERE lock = of_lock);
END
$body$;

-- Describes a job with its newest runs and failed keys. It is null for a lock that has no schedule, run or failure
-- to start.
CREATE OR REPLACE FUNCTION @.holdfast_read_job(of_lock text, failures_shown int)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (
		WITH recent AS MATERIALIZED (
			SELECT *, run FROM @.holdfast_newest_attempts(of_lock, 64) AS run
		), failed_keys AS MATERIALIZED (
			-- This is holdfast_failures with whole runs.
			SELECT DISTINCT ON (key) key, attempt, ended, run FROM @.holdfast_runs AS run
			WHERE lock = of_lock
				AND is_failing
				AND (SELECT retired FROM @.holdfast_schedule WHERE lock = of_lock) IS NULL
			ORDER BY key, ended DESC
		), last_run AS (
			-- That is the newest ended one, or a later failure to start.
			SELECT run FROM (
				(SELECT ended, run FROM recent WHERE ended IS NOT NULL ORDER BY number DESC LIMIT 1)
				UNION ALL
				SELECT ended, run FROM failed_keys WHERE attempt = 0) AS candidates
			ORDER BY ended DESC
			LIMIT 1
		)
		SELECT json_build_object(
			'Job', json_build_object(
				'cron', job.cron,
				'time_zone', job.time_zone,
				'every_ms', job.every_ms,
				'grace_ms', job.grace_ms,
				'failures', job.failures,
				'since', coalesce(success.ended, job.declared),
				'succeeded', success.ended IS NOT NULL,
				'restarted', job.restarted,
				'retired', job.retired),
			'Now', now(),
			'Recent', (
				SELECT json_agg(json_build_object(
					'Key', key,
					'Schedule', schedule,
					'Running', ended IS NULL,
					'Succeeded', outcome = 'succeeded',
					'Started', started,
					'Ended', coalesce(ended, now())) ORDER BY number DESC)
				FROM recent),
			'LastRun', (SELECT @.holdfast_describe_run(run) FROM last_run),
			'LastRunFailing', (SELECT (run).is_failing AND job.retired IS NULL FROM last_run),
			'FailedKeyCount', (SELECT count(*) FROM failed_keys),
			'FailedKeys', (
				SELECT json_agg(@.holdfast_describe_run(run) ORDER BY ended DESC)
				FROM (SELECT * FROM failed_keys ORDER BY ended DESC LIMIT failures_shown) AS shown))
		FROM (SELECT) AS one_row
		LEFT JOIN @.holdfast_schedule AS job ON job.lock = of_lock
		CROSS JOIN LATERAL (SELECT CASE
			WHEN job.declared IS NOT NULL THEN job.last_success -- which outlasts its run
			ELSE (SELECT ended FROM @.holdfast_last_success(of_lock))
		END OFFSET 0) AS success (ended)
		WHERE job.declared IS NOT NULL
			OR EXISTS (TABLE recent)
			OR EXISTS (TABLE failed_keys));
END
$body$;

-- Lists the next 500 declared jobs that begin with a prefix, each with its status.
CREATE OR REPLACE FUNCTION @.holdfast_list_declared_jobs(prefix text, after text, failures_shown int)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (
		SELECT json_agg(json_build_object(
			'Name', lock,
			'Status', @.holdfast_read_job(lock, failures_shown)) ORDER BY lock)
		FROM (
			SELECT lock FROM @.holdfast_schedule
			WHERE lock >= prefix
				AND lock > after
				AND declared IS NOT NULL
			ORDER BY lock
			LIMIT 500) AS names
		WHERE starts_with(lock, prefix));
END
$body$;

-- Lists the next 500 names that begin with a prefix, each with its status if it is a job.
CREATE OR REPLACE FUNCTION @.holdfast_list_jobs(prefix text, after text, failures_shown int)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (
		SELECT json_agg(json_build_object(
			'Name', lock,
			'Status', @.holdfast_read_job(lock, failures_shown)) ORDER BY lock)
		FROM (
			SELECT lock COLLATE "C" FROM @.holdfast_names_with_outcomes(prefix, after, 500) AS lock
			UNION
			(SELECT lock FROM @.holdfast_schedule WHERE lock >= prefix AND lock > after ORDER BY lock LIMIT 500)
			UNION (
				SELECT lock FROM @.holdfast_request
				WHERE lock >= prefix
					AND lock > after
					AND stage IN ('starting', 'running')
				ORDER BY lock
				LIMIT 500)
			ORDER BY lock
			LIMIT 500) AS names
		WHERE starts_with(lock, prefix));
END
$body$;

-- Searches the next names that begin with a prefix for those with at least fewest_runs runs. A program may have a
-- lock for each order, so one call does a limited amount of work. The search continues after Next, unless that is null.
CREATE OR REPLACE FUNCTION @.holdfast_find_recurring(prefix text, after text, fewest_runs int)
RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	names text[];
	stretch text[];
BEGIN
	FOR step IN 1..64 LOOP
		-- A stretch of the index passes many small locks at once, and the next one skips the rest of a large lock.
		stretch := ARRAY(SELECT lock FROM @.holdfast_outcome WHERE lock >= prefix AND lock > after ORDER BY lock LIMIT 64);
		after := stretch[cardinality(stretch)];
		names := names || ARRAY(
			SELECT name FROM unnest(stretch) AS name
			WHERE starts_with(name, prefix)
			GROUP BY name
			HAVING count(*) >= fewest_runs
				OR (name = after AND EXISTS (SELECT FROM @.holdfast_outcome WHERE lock = after OFFSET fewest_runs - 1)));
		IF after IS NULL
			OR NOT starts_with(after, prefix)
		THEN
			RETURN json_build_object('Names', names);
		END IF;
		EXIT WHEN cardinality(names) >= 100;
	END LOOP;
	RETURN json_build_object('Names', names, 'Next', after);
END
$body$;
