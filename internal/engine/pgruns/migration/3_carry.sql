-- Ends the migration from 0.15.0 or earlier: moves what the old tables have, and drops them. It writes only the new
-- tables, because a logical replica has dropped the old ones, and gets these changes from its publisher.
IF current_setting('holdfast.subscriber', true) IS DISTINCT FROM 'on' THEN
	-- The empty home makes the next grant raise the base. The highest number of all marks a renamed lock.
	INSERT INTO @.holdfast_epoch (domain, created, incarnation, base, raised_at, home)
	SELECT domain, now(), incarnation,
		greatest(base, (SELECT max(number) FROM @.holdfast_lock WHERE number < 9223372036854775807)),
		coalesce(nullif(split_part(home, ';', 2), '')::bigint, base),
		''
	FROM @.holdfast_lock_domain;

	-- ShedLock's minimums are the only live requests. Each has a session of its own.
	INSERT INTO @.holdfast_session (id, ttl, heard, channel, label, host)
	SELECT id, ttl, heard, channel, label, host
	FROM @.holdfast_lock_session
	WHERE channel = 'holdfast_placeholder'
		AND heard + ttl > now();
	INSERT INTO @.holdfast_request
		(session, lane, n, lock, state, since, ticket, kind, permits, is_shared, number, token, token_prefix, slot)
	SELECT session, lane, n, lock, state, coalesce(since, heard), place, 'minimum', 1, false, number, number,
		number || (chr(64) || (SELECT domain FROM @.holdfast_lock_domain) || '.' || incarnation || '.x0.'),
		CASE WHEN state = 'held' THEN 0 END
	FROM @.holdfast_lock_request
	JOIN @.holdfast_session ON id = session
	WHERE state IN ('waiting', 'held');

	-- Every other holder has gone, so a run without an end was lost when its lease ended.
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
	UPDATE @.holdfast_outcome AS run
	SET cause = coalesce(
		(SELECT cause FROM @.holdfast_job_revocation WHERE (lock, number) = (run.lock, run.number) AND due <= run.ended),
		(SELECT cause FROM @.holdfast_job_note WHERE (lock, number) = (run.lock, run.number)),
		cause)
	WHERE outcome = 'lost';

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

	UPDATE @.holdfast_outcome AS run
	SET is_failing = true
	WHERE outcome IN ('failed', 'lost')
		AND number > 0
		AND NOT EXISTS (SELECT FROM @.holdfast_outcome WHERE (lock, key, attempt) = (run.lock, run.key, run.attempt + 1))
		AND NOT EXISTS (SELECT FROM @.holdfast_job_note WHERE (lock, number) = (run.lock, run.number) AND dismissed)
		AND NOT EXISTS (
			SELECT FROM @.holdfast_job
			WHERE lock = run.lock
				AND (dismissed >= run.number
					OR retired IS NOT NULL));
	UPDATE @.holdfast_outcome SET number = NULL WHERE number = 0; -- the former names of renamed keys

	-- An origin only improves the answer to a duplicate, and writing each one would take as long as copying the runs.
	UPDATE @.holdfast_outcome AS run
	SET origin = note.origin
	FROM (
		SELECT lock, key, attempt, number FROM @.holdfast_outcome
		ORDER BY schedule <> '' DESC, started DESC
		LIMIT 10000) AS newest
	JOIN @.holdfast_job_note AS note USING (lock, number)
	WHERE (run.lock, run.key, run.attempt) = (newest.lock, newest.key, newest.attempt)
		AND note.origin IS NOT NULL;

	INSERT INTO @.holdfast_schedule
		(lock, cron, time_zone, every_ms, grace_ms, failures, declared, restarted, retired, last_success)
	SELECT lock, cron, time_zone, every_ms, grace_ms, failures, since, restarted, retired,
		CASE WHEN since IS NOT NULL THEN coalesce(
			(SELECT max(ended) FROM @.holdfast_outcome
			WHERE lock = job.lock
				AND number > job.followed -- its client's session fired no triggers
				AND outcome = 'succeeded'
				AND forget > now()),
			CASE WHEN succeeded THEN since END)
		END
	FROM @.holdfast_job AS job
	WHERE since IS NOT NULL
		OR retired IS NOT NULL;

	-- Before there were declarations, only a job's runs had its schedule.
	IF NOT EXISTS (TABLE @.holdfast_job) THEN
		INSERT INTO @.holdfast_schedule (lock, time_zone, cron, declared, restarted, last_success)
		SELECT lock, zone_and_cron[1], zone_and_cron[2], started, started,
			(SELECT max(ended) FROM @.holdfast_outcome WHERE lock = newest.lock AND outcome = 'succeeded')
		FROM (
			SELECT DISTINCT ON (lock) * FROM @.holdfast_outcome
			WHERE number IS NOT NULL
				AND lock IN (SELECT lock FROM @.holdfast_outcome WHERE schedule <> '')
			ORDER BY lock, number DESC) AS newest,
			regexp_match(schedule, '^TZ=([^ ]+) (.+)') AS zone_and_cron
		WHERE zone_and_cron IS NOT NULL;
	END IF;

{{migration/3_misread_names}}
ELSE
	-- The publisher's migration sends the ends of these runs. Until then, they must only fit the columns.
	UPDATE @.holdfast_outcome SET ended = started, forget = now() + remember WHERE ended IS NULL;
END IF;
ALTER TABLE @.holdfast_outcome ALTER ended SET NOT NULL, ALTER forget SET NOT NULL;

-- Without CASCADE, a view of the user's on these tables stops the migration, and is not lost.
DROP TABLE @.holdfast_lock_domain, @.holdfast_lock, @.holdfast_lock_session, @.holdfast_lock_request,
	@.holdfast_job, @.holdfast_job_note, @.holdfast_job_unstarted, @.holdfast_job_revocation;
DECLARE
	old_function regprocedure;
BEGIN
	FOR old_function IN SELECT oid FROM pg_proc WHERE pronamespace = schema_id AND proname ~ old_names LOOP
		EXECUTE format('DROP FUNCTION %s', old_function);
	END LOOP;
END;
