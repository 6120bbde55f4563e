-- Reads runs. These functions write nothing, so a monitor needs only SELECT.
--
-- Each report is one statement, so that its parts agree. It is in a function that is not STABLE, because that
-- would have its caller's snapshot, in which a table that was rewritten later is empty.

-- Returns the latest attempt at a key, if it has one.
CREATE OR REPLACE FUNCTION @.holdfast_latest_attempt(of_lock text, of_key text)
RETURNS SETOF @.holdfast_runs LANGUAGE sql STABLE AS $body$
	SELECT * FROM @.holdfast_runs
	WHERE lock = of_lock
		AND key = of_key
		AND attempt > 0
	ORDER BY attempt DESC
	LIMIT 1
$body$;

-- Returns a lock's newest attempts that have ended, at most a given number, and any that has not.
CREATE OR REPLACE FUNCTION @.holdfast_newest_attempts(of_lock text, most bigint)
RETURNS SETOF @.holdfast_runs LANGUAGE sql STABLE AS $body$
	SELECT * FROM @.holdfast_runs
	WHERE lock = of_lock
		-- An ORDER BY on the view would read all of the lock's runs.
		AND number >= (
			SELECT coalesce(min(number), 0) FROM (
				SELECT number FROM @.holdfast_outcome
				WHERE lock = of_lock
					AND number IS NOT NULL
					AND forget > now()
				ORDER BY number DESC
				LIMIT greatest(most, 1)) AS newest)
$body$;

-- Returns a lock's last remembered success, if it has one.
CREATE OR REPLACE FUNCTION @.holdfast_last_success(of_lock text)
RETURNS SETOF @.holdfast_outcome LANGUAGE sql STABLE AS $body$
	SELECT * FROM @.holdfast_outcome
	WHERE lock = of_lock
		AND number IS NOT NULL
		AND outcome = 'succeeded'
		AND forget > now()
	ORDER BY number DESC
	LIMIT 1
$body$;

-- Returns a duration as Go counts it.
CREATE OR REPLACE FUNCTION @.holdfast_nanoseconds(length interval)
RETURNS bigint LANGUAGE sql IMMUTABLE AS $body$
	SELECT (greatest(date_part('epoch', length), 0) * 1e9)::bigint
$body$;

-- Describes an attempt with the earlier ones, in the fields of the Go client.
CREATE OR REPLACE FUNCTION @.holdfast_describe_run(run @.holdfast_runs)
RETURNS json LANGUAGE plpgsql STABLE AS $body$
DECLARE
	whole_seconds CONSTANT text := 'YYYY-MM-DD"T"HH24:MI:SS"Z"';
	previous json;
BEGIN
	IF run.attempt > 1 THEN
		previous := (
			SELECT @.holdfast_describe_run(earlier) FROM @.holdfast_runs AS earlier
			WHERE (lock, key, attempt) = (run.lock, run.key, run.attempt - 1));
	END IF;

	RETURN json_build_object(
		'Key', run.key,
		'Outcome', CASE WHEN run.outcome = 'starting' THEN 'running' ELSE run.outcome END,
		'Attempts', run.attempt,
		'Grant', coalesce(run.number, 0),
		'Label', run.label,
		'Host', run.host,
		'Schedule', CASE WHEN run.attempt > 0 THEN run.schedule END,
		'Cause', CASE WHEN run.attempt > 0 THEN run.cause END,
		'Reason', CASE WHEN run.attempt = 0 THEN run.cause END,
		'Started', to_char(run.started AT TIME ZONE 'UTC', whole_seconds),
		'Ended', to_char(run.ended AT TIME ZONE 'UTC', whole_seconds),
		'StartedAgo', @.holdfast_nanoseconds(now() - run.started),
		'EndedAgo', @.holdfast_nanoseconds(now() - run.ended),
		'ForgetIn', @.holdfast_nanoseconds(run.forget - now()),
		'Exit', CASE
			WHEN run.exit_code IS NOT NULL THEN json_build_object('Code', run.exit_code, 'Signal', run.signal)
		END,
		'Previous', previous);
END
$body$;

-- Describes the newest keys of a lock, at most a given number, each by its latest attempt. With totals, it adds
-- the last success and the number of keys. That is a lower bound if the lock has more attempts than most_counted.
CREATE OR REPLACE FUNCTION @.holdfast_read_runs(
	of_lock text, most bigint, with_totals boolean DEFAULT false, most_counted bigint DEFAULT NULL)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (
		WITH keys AS (
			SELECT * FROM (
				SELECT DISTINCT ON (key) number, run
				FROM @.holdfast_newest_attempts(of_lock, 4 * most) AS run -- a key has at most four
				ORDER BY key, attempt DESC) AS latest
			ORDER BY number DESC
			LIMIT most
		)
		SELECT json_build_object(
			'Runs', (SELECT json_agg(@.holdfast_describe_run(run) ORDER BY number DESC) FROM keys),
			'LastRunDismissed', (
				SELECT (run).outcome IN ('failed', 'lost')
					AND (NOT (run).is_failing
						OR (SELECT retired FROM @.holdfast_schedule WHERE lock = of_lock) IS NOT NULL)
				FROM keys
				ORDER BY number DESC
				LIMIT 1),
			'LastSuccess', CASE WHEN with_totals THEN (
				SELECT @.holdfast_describe_run(run) FROM @.holdfast_runs AS run
				WHERE lock = of_lock
					AND number = (SELECT number FROM @.holdfast_last_success(of_lock))
				LIMIT 1) END,
			'RunCount', CASE WHEN with_totals THEN (
				SELECT count(DISTINCT key)
				FROM (SELECT key FROM @.holdfast_runs WHERE lock = of_lock AND attempt > 0 LIMIT most_counted) AS counted)
			END));
END
$body$;

-- Tells a host without a session what has become of a key. named_schema is as in holdfast_origin. The server's start
-- comes from the same statement, so that no failover can lie between them.
CREATE OR REPLACE FUNCTION @.holdfast_look(of_lock text, of_key text, named_schema text)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (
		SELECT json_build_object(
			'Run', CASE WHEN run.key IS NOT NULL THEN @.holdfast_describe_run(run) END,
			'Confirmed', run.outcome <> 'starting',
			'DueForRenewal', @.holdfast_is_due_for_renewal(run.remember, run.forget),
			'NotStarted', EXISTS (SELECT FROM @.holdfast_runs WHERE (lock, key, attempt) = (of_lock, of_key, 0)),
			'ServerStart', server.start AT TIME ZONE 'UTC',
			'Schemas', CASE
				WHEN run.origin <> '' THEN @.holdfast_differing_schemas(run.origin, @.holdfast_origin(named_schema))
			END)
		FROM (SELECT pg_postmaster_start_time()) AS server (start)
		LEFT JOIN @.holdfast_latest_attempt(of_lock, of_key) AS run ON true);
END
$body$;

-- Reports whether a live holder is running a key, other than the given request. A caller that awaits the outcome
-- stays out of the queue meanwhile, where it would get the lock even if it has died.
CREATE OR REPLACE FUNCTION @.holdfast_runs_elsewhere(
	of_session text, of_lane bigint, of_n bigint, of_lock text, of_key text)
RETURNS boolean LANGUAGE plpgsql AS $body$
BEGIN
	RETURN EXISTS (
		SELECT FROM @.holdfast_leased
		WHERE lock = of_lock
			AND state = 'held'
			AND (r).key = of_key
			AND (r).stage IN ('starting', 'running')
			AND lost_at IS NULL
			AND ((r).session, (r).lane, (r).n) <> (of_session, of_lane, of_n));
END
$body$;
