-- Ends the migration from 0.15.0 or earlier: moves what the old tables have, and drops them. It writes only the new
-- tables, because a logical replica drops the old ones before it gets these changes from its publisher.
IF current_setting('holdfast.subscriber', true) IS DISTINCT FROM 'on' THEN
	-- The empty home makes the next grant raise the base. The highest number of all marks a renamed lock.
	INSERT INTO @.holdfast_epoch (domain, created, incarnation, base, raised_at, home)
	SELECT domain,
		-- An unused domain gives way to a publisher's, because replayed migrations may be preparing a subscriber.
		CASE WHEN EXISTS (SELECT FROM @.holdfast_lock WHERE number > 0) THEN now() ELSE 'infinity' END,
		incarnation,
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

	INSERT INTO @.holdfast_schedule
		(lock, cron, time_zone, every_ms, grace_ms, failures, declared, restarted, retired, last_success)
	SELECT lock, cron, time_zone, every_ms, grace_ms, failures, since, restarted, retired,
		CASE WHEN since IS NOT NULL THEN coalesce(unfollowed.last_success, CASE WHEN succeeded THEN since END) END
	FROM @.holdfast_job
	-- A job's row lacks a success whose client's session fired no triggers.
	LEFT JOIN (
		SELECT lock, max(ended) AS last_success
		FROM @.holdfast_outcome
		JOIN @.holdfast_job USING (lock)
		WHERE number > followed
			AND outcome = 'succeeded'
			AND forget > now()
		GROUP BY lock) AS unfollowed USING (lock)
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

	-- A subscriber's install needs its subscription to stop here, even if no published row has changed.
	IF current_setting('holdfast.publish', true) = 'on' THEN
		INSERT INTO @.holdfast_outcome
			(lock, key, attempt, outcome, label, host, schedule, remember, started, ended, forget)
		VALUES ('', '', 0, 'not-started', '', '', '', '0', now(), now(), now());
		DELETE FROM @.holdfast_outcome WHERE lock = '';
	END IF;
END IF;

-- Without CASCADE, whatever else of the user's depends on these tables stops the migration, and is not lost.
DROP TABLE @.holdfast_lock_domain, @.holdfast_lock, @.holdfast_lock_session, @.holdfast_lock_request,
	@.holdfast_job, @.holdfast_job_note, @.holdfast_job_unstarted, @.holdfast_job_revocation;
DECLARE
	old_function regprocedure;
BEGIN
	FOR old_function IN SELECT oid FROM pg_proc WHERE pronamespace = schema_id AND proname ~ old_names LOOP
		EXECUTE format('DROP FUNCTION %s', old_function);
	END LOOP;
END;
