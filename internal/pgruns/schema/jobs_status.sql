-- Reads jobs. These functions write nothing, so a monitor needs only SELECT. They report facts,
-- and the client judges from them whether a job is overdue.

-- Returns the number of a lock's newest ended run, or 0.
CREATE FUNCTION @.holdfast_job_last_ended(of_lock text) RETURNS bigint LANGUAGE plpgsql STABLE AS $body$
BEGIN
	RETURN coalesce((SELECT number FROM @.holdfast_run WHERE lock = of_lock AND ended IS NOT NULL ORDER BY number DESC LIMIT 1), 0);
END
$body$;

-- Returns when the lease of a run ended, for a run whose end nobody has recorded yet.
CREATE FUNCTION @.holdfast_job_lost_at(of_lock text, of_number bigint) RETURNS timestamptz LANGUAGE plpgsql STABLE AS $body$
BEGIN
	RETURN least(now(),
		(SELECT lost FROM @.holdfast_job_note WHERE lock = of_lock AND number = of_number),
		(SELECT s.heard + s.ttl FROM @.holdfast_lock_request AS r JOIN @.holdfast_lock_session AS s ON s.id = r.session
			WHERE r.lock = of_lock AND r.state = 'held' AND r.number = of_number));
END
$body$;

-- holdfast_run_describe with the time and cause of a loss.
CREATE FUNCTION @.holdfast_job_describe(of_lock text, of_key text, of_attempt int) RETURNS json LANGUAGE plpgsql STABLE AS $body$
DECLARE
	run jsonb := @.holdfast_run_describe(of_lock, of_key, of_attempt);
	of_number bigint := run->>'Grant';
	lost_at timestamptz;
	why text;
BEGIN
	IF run->>'Outcome' = 'lost' THEN
		SELECT coalesce(ended, @.holdfast_job_lost_at(lock, number)) INTO lost_at FROM @.holdfast_run WHERE lock = of_lock AND number = of_number;
		SELECT cause INTO why FROM @.holdfast_job_note WHERE lock = of_lock AND number = of_number;
		IF @.holdfast_run_held(of_lock, of_number, false) THEN -- its session is yet to be deleted
			why := 'expired';
		END IF;
		run := run || jsonb_build_object('Cause', why, 'Ended', to_char(lost_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'),
			'EndedAgo', (greatest(extract(epoch FROM now() - lost_at), 0) * 1e9)::bigint);
	END IF;
	IF run->>'Previous' IS NOT NULL THEN
		run := run || jsonb_build_object('Previous', @.holdfast_job_describe(of_lock, of_key, (run->>'Attempts')::int - 1));
	END IF;
	RETURN run;
END
$body$;

-- Describes a job's failures to start. One is a holder that has died before it confirmed its run.
CREATE FUNCTION @.holdfast_job_start_failures(of_lock text) RETURNS TABLE (key text, ended timestamptz, run json) LANGUAGE plpgsql STABLE ROWS 1 AS $body$
BEGIN
	RETURN QUERY SELECT DISTINCT ON (f.key) f.key, f.ended, json_build_object('Key', f.key, 'Outcome', 'not-started', 'Label', f.label, 'Host', f.host,
		'Reason', f.reason, 'Started', t.utc, 'Ended', t.utc, 'StartedAgo', t.ago, 'EndedAgo', t.ago, 'ForgetIn', (extract(epoch FROM f.forget - now()) * 1e9)::bigint)
	FROM (
		SELECT u.key, u.label, u.host, u.reason, u.ended, u.forget FROM @.holdfast_job_unstarted AS u WHERE u.lock = of_lock
		UNION ALL
		SELECT r.key, r.label, r.host, '', r.started, r.started + r.remember
		FROM (SELECT * FROM @.holdfast_run WHERE lock = of_lock ORDER BY number DESC LIMIT 1) AS r
		WHERE r.outcome = 'starting' AND NOT @.holdfast_run_held(of_lock, r.number, true)
	) AS f, LATERAL (
		SELECT to_char(f.ended AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"') AS utc, (greatest(extract(epoch FROM now() - f.ended), 0) * 1e9)::bigint AS ago
	) AS t
	WHERE f.forget > now() ORDER BY f.key, f.ended DESC;
END
$body$;

-- Lists the latest failure of each failed key. The attempt of a failure to start is 0.
CREATE FUNCTION @.holdfast_job_failures(of_lock text) RETURNS TABLE (key text, attempt int, ended timestamptz) LANGUAGE plpgsql STABLE AS $body$
DECLARE
	j @.holdfast_job;
	settled bigint;
	live bigint;
BEGIN
	SELECT * INTO j FROM @.holdfast_job WHERE lock = of_lock;
	IF j.retired IS NOT NULL THEN
		RETURN;
	END IF;
	settled := coalesce(j.dismissed, 0);
	live := coalesce((SELECT number FROM @.holdfast_lock_request WHERE lock = of_lock AND state = 'held' AND @.holdfast_run_held(lock, number, true)), 0);
	RETURN QUERY WITH unstarted AS (SELECT u.key, 0, u.ended FROM @.holdfast_job_start_failures(of_lock) AS u)
	TABLE unstarted
	UNION ALL
	SELECT r.key, r.attempt, coalesce(r.ended, @.holdfast_job_lost_at(of_lock, r.number)) FROM @.holdfast_run AS r
	WHERE r.lock = of_lock AND r.number > settled AND r.outcome <> 'succeeded' AND r.outcome <> 'starting' AND r.number <> live
	AND coalesce(r.forget, 'infinity') > now()
	AND r.key NOT IN (SELECT u.key FROM unstarted AS u)
	AND r.number NOT IN (SELECT number FROM @.holdfast_job_note WHERE lock = of_lock AND dismissed)
	-- A retry replaces the attempt before it, once it has ended.
	AND (r.key, r.attempt + 1) NOT IN (SELECT later.key, later.attempt FROM @.holdfast_run AS later
		WHERE later.lock = of_lock AND later.number > settled AND later.attempt > 1 AND later.outcome <> 'starting' AND later.number <> live);
END
$body$;

-- Describes a job with its newest runs and failed keys. It is null for a lock that has no schedule,
-- run or failure to start. The settings keep it on the indexes even without statistics.
CREATE FUNCTION @.holdfast_job_status(of_lock text, failures_shown int) RETURNS json LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $body$
DECLARE
	j @.holdfast_job;
	recent json;
	last_run json;
	success timestamptz;
	failed record;
BEGIN
	SELECT * INTO j FROM @.holdfast_job WHERE lock = of_lock;
	WITH newest AS (
		SELECT *, ended IS NULL AND @.holdfast_run_held(lock, number, true) AS live FROM @.holdfast_run
		WHERE lock = of_lock AND coalesce(forget, 'infinity') > now() ORDER BY number DESC LIMIT 65
	), runs AS (
		SELECT number, key, attempt, schedule, started, live, outcome, coalesce(ended, @.holdfast_job_lost_at(lock, number)) AS ended
		FROM newest WHERE live OR outcome <> 'starting'
	)
	SELECT (SELECT json_agg(json_build_object('Key', key, 'Schedule', schedule, 'Running', live, 'Succeeded', outcome = 'succeeded',
			'Started', started, 'Ended', ended) ORDER BY number DESC) FROM runs),
		(SELECT run FROM (
			SELECT ended, @.holdfast_job_describe(of_lock, key, attempt) AS run FROM (SELECT * FROM runs WHERE NOT live ORDER BY number DESC LIMIT 1) AS r
			UNION ALL
			SELECT ended, run FROM @.holdfast_job_start_failures(of_lock)
		) AS candidates ORDER BY ended DESC LIMIT 1)
	INTO recent, last_run;
	IF j.since IS NULL AND recent IS NULL AND last_run IS NULL THEN
		RETURN NULL;
	END IF;
	-- The row lacks the last success if the job is undeclared, or if the client's session fires no triggers.
	SELECT ended INTO success FROM @.holdfast_run
	WHERE lock = of_lock AND number > CASE WHEN j.since IS NULL THEN 0 ELSE j.followed END AND outcome = 'succeeded' ORDER BY number DESC LIMIT 1;
	IF FOUND THEN
		j.since := success;
		j.succeeded := true;
	END IF;
	WITH failures AS (SELECT * FROM @.holdfast_job_failures(of_lock))
	SELECT (SELECT count(*) FROM failures) AS keys, json_agg(CASE WHEN f.attempt > 0 THEN @.holdfast_job_describe(of_lock, f.key, f.attempt)
		ELSE (SELECT u.run FROM @.holdfast_job_start_failures(of_lock) AS u WHERE u.key = f.key) END ORDER BY f.ended DESC) AS runs
	INTO failed FROM (SELECT * FROM failures ORDER BY ended DESC LIMIT failures_shown) AS f;
	RETURN json_build_object('Job', j, 'Now', now(), 'Recent', recent, 'LastRun', last_run, 'FailedKeyCount', failed.keys, 'FailedKeys', failed.runs);
END
$body$;
