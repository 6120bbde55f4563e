-- Declares, follows and retires jobs. jobs_tables.sql has the rules.

-- Locks a lock's row, and records the loss of a holder that has died.
CREATE OR REPLACE FUNCTION @.holdfast_job_enter(of_lock text)
RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	newest_run @.holdfast_run;
BEGIN
	PERFORM @.holdfast_lock_durably();
	INSERT INTO @.holdfast_lock VALUES (of_lock, 0) ON CONFLICT DO NOTHING;
	PERFORM FROM @.holdfast_lock WHERE name = of_lock FOR UPDATE;
	{{schema/one_form}}
	PERFORM @.holdfast_lock_advance(of_lock, ''); -- this deletes an expired holder
	{{schema/await_runs}}

	SELECT * INTO newest_run
	FROM @.holdfast_run
	WHERE lock = of_lock
	ORDER BY number DESC
	LIMIT 1;
	IF FOUND
		AND newest_run.ended IS NULL
		AND NOT @.holdfast_run_held(of_lock, newest_run.number, false)
	THEN
		PERFORM @.holdfast_run_end(of_lock, newest_run.number, 'lost', NULL, NULL);
	END IF;
END
$body$;

-- Stores a schedule. With if_new, it leaves a declared or retired job as it is. Occurrences before
-- restart, which may be null, are not expected. The caller has locked the lock's row.
CREATE OR REPLACE FUNCTION @.holdfast_job_declare(
	of_lock text, new_cron text, new_zone text, new_every_ms bigint, new_grace_ms bigint, new_failures text,
	if_new boolean, restart timestamptz)
RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	job @.holdfast_job;
	last_success timestamptz;
BEGIN
	INSERT INTO @.holdfast_job (lock) VALUES (of_lock) ON CONFLICT DO NOTHING;
	SELECT * INTO STRICT job FROM @.holdfast_job WHERE lock = of_lock;
	IF if_new
		AND (job.since IS NOT NULL -- it is declared
			OR job.retired IS NOT NULL)
	THEN
		RETURN;
	END IF;

	-- A repeated declaration keeps its time, or each deployment would hide a stopped job.
	IF job.since IS NULL THEN
		SELECT ended INTO last_success
		FROM @.holdfast_run
		WHERE lock = of_lock
			AND outcome = 'succeeded'
			AND forget > now()
			AND job.retired IS NULL -- a job that returns from retirement would be overdue at once
		ORDER BY number DESC
		LIMIT 1;
		job.since := coalesce(last_success, restart, now());
		job.succeeded := last_success IS NOT NULL;
	END IF;

	UPDATE @.holdfast_job
	SET cron = new_cron,
		time_zone = new_zone,
		every_ms = new_every_ms,
		grace_ms = new_grace_ms,
		failures = new_failures,
		since = job.since,
		succeeded = job.succeeded,
		restarted = coalesce(restart, restarted),
		retired = NULL,
		-- A new rule for failures applies only to later successes.
		followed = CASE
			WHEN if_new
				AND new_failures = ''
			THEN followed
			ELSE @.holdfast_job_last_ended(of_lock)
		END
	WHERE lock = of_lock;
END
$body$;

-- Brings a job's row up to date with its runs. Repeating it changes nothing.
CREATE OR REPLACE FUNCTION @.holdfast_job_follow(of_lock text)
RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	job @.holdfast_job;
	newest_run @.holdfast_run;
	new_success @.holdfast_run;
	zone_and_cron text[];
	last_ended bigint;
BEGIN
	SELECT * INTO newest_run
	FROM @.holdfast_run
	WHERE lock = of_lock
	ORDER BY number DESC
	LIMIT 1;

	-- Many locks with keys have no row, and only a schedule would give them one.
	IF newest_run.schedule = ''
		AND NOT EXISTS (SELECT FROM @.holdfast_job WHERE lock = of_lock)
	THEN
		RETURN;
	END IF;
	last_ended := @.holdfast_job_last_ended(of_lock);

	-- A scheduled run declares its job.
	zone_and_cron := regexp_match(newest_run.schedule, '^TZ=([^ ]+) (.+)');
	IF zone_and_cron IS NOT NULL THEN
		-- The occurrences are expected since the first of the recent runs that had this schedule.
		IF NOT EXISTS (SELECT FROM @.holdfast_job WHERE lock = of_lock) THEN
			SELECT min(started) INTO newest_run.started
			FROM (SELECT * FROM @.holdfast_run WHERE lock = of_lock ORDER BY number DESC LIMIT 64) AS recent
			WHERE schedule = newest_run.schedule;
		END IF;
		PERFORM @.holdfast_job_declare(of_lock, zone_and_cron[2], zone_and_cron[1], 0, 0, '', true, newest_run.started);
	ELSE
		-- Only a run without a schedule ends a retirement, because a crontab line often outlives it.
		UPDATE @.holdfast_job
		SET retired = NULL
		WHERE lock = of_lock
			AND retired < newest_run.started;
	END IF;

	SELECT * INTO job
	FROM @.holdfast_job
	WHERE lock = of_lock
		AND followed < last_ended; -- otherwise no run has ended since the last call
	IF NOT FOUND THEN
		RETURN;
	END IF;

	SELECT * INTO new_success
	FROM @.holdfast_run
	WHERE lock = of_lock
		AND number > job.followed
		AND outcome = 'succeeded'
		AND forget > now() -- a forgotten run may be deleted at any time, so it must not count
	ORDER BY number DESC
	LIMIT 1;
	-- A declared job keeps the time of its last success, because the run will be forgotten.
	IF FOUND
		AND job.since IS NOT NULL
	THEN
		job.since := new_success.ended;
		job.succeeded := true;
	END IF;

	IF job.retired IS NOT NULL THEN
		job.dismissed := last_ended; -- a retired job reports no failures
	ELSIF FOUND
		AND (job.failures = 'until-success'
			-- That rule is the default for scheduled runs, where each occurrence replaces the last.
			OR (job.failures = ''
				AND new_success.schedule <> ''))
	THEN
		job.dismissed := greatest(job.dismissed, new_success.number);
		DELETE FROM @.holdfast_job_unstarted
		WHERE lock = of_lock
			-- Other work of the same occurrence, which this run has displaced, is still not done.
			AND key <> new_success.key || ' (skipped)';
	END IF;

	UPDATE @.holdfast_job
	SET since = job.since,
		succeeded = job.succeeded,
		dismissed = job.dismissed,
		followed = last_ended
	WHERE lock = of_lock;
END
$body$;

-- Stops counting one key as failed, or all if of_key is empty. It returns their number, or null if
-- there is no such job.
CREATE OR REPLACE FUNCTION @.holdfast_job_dismiss(of_lock text, of_key text)
RETURNS bigint LANGUAGE plpgsql AS $body$
DECLARE
	key_count bigint;
BEGIN
	{{schema/await_runs}}
	{{schema/await_jobs}}

	-- This comes first, so that a mistyped name leaves no row.
	IF @.holdfast_job_status(of_lock, 0) IS NULL THEN
		RETURN NULL;
	END IF;
	PERFORM @.holdfast_job_enter(of_lock);

	SELECT count(*) INTO key_count
	FROM @.holdfast_job_failures(of_lock)
	WHERE of_key IN ('', key);

	DELETE FROM @.holdfast_job_unstarted
	WHERE lock = of_lock
		AND of_key IN ('', key);

	-- The runs stay, so their keys stay used.
	IF of_key = '' THEN
		INSERT INTO @.holdfast_job (lock, dismissed)
		VALUES (of_lock, @.holdfast_job_last_ended(of_lock))
		ON CONFLICT (lock) DO UPDATE SET dismissed = excluded.dismissed;
	ELSE
		INSERT INTO @.holdfast_job_note (lock, number, dismissed)
		SELECT lock, number, true
		FROM @.holdfast_run
		WHERE lock = of_lock
			AND key = of_key
			AND outcome IN ('failed', 'lost')
		ON CONFLICT (lock, number) DO UPDATE SET dismissed = true;
	END IF;
	RETURN key_count;
END
$body$;

-- Removes a job's schedule and dismisses its failures. It returns false if there is no such job.
CREATE OR REPLACE FUNCTION @.holdfast_job_retire(of_lock text)
RETURNS boolean LANGUAGE plpgsql AS $body$
BEGIN
	-- This also locks the lock's row, and creates the job's.
	IF @.holdfast_job_dismiss(of_lock, '') IS NULL THEN
		RETURN false;
	END IF;

	UPDATE @.holdfast_job
	SET cron = '',
		time_zone = '',
		every_ms = 0,
		grace_ms = 0,
		failures = '',
		since = NULL,
		succeeded = false,
		restarted = NULL,
		retired = clock_timestamp()
	WHERE lock = of_lock;
	RETURN true;
END
$body$;

-- Records that the work for a key could not start. The caller has locked the lock's row.
CREATE OR REPLACE FUNCTION @.holdfast_job_start_failed(
	of_lock text, of_key text, new_label text, new_host text, new_reason text, keep_for interval)
RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	log_records json[];
BEGIN
	-- Another host has done the work.
	IF EXISTS (
		SELECT FROM @.holdfast_run
		WHERE lock = of_lock
			AND key = of_key
			AND outcome = 'succeeded'
			AND forget > now()
	) THEN
		RETURN;
	END IF;

	-- The job's next success deletes the row below, and then only the log has the reason.
	log_records := ARRAY[json_build_object(
		'event', 'run did not start',
		'time', clock_timestamp(),
		'lock', of_lock,
		'label', new_label,
		'host', new_host,
		'key', of_key,
		'reason', coalesce(nullif(new_reason, ''), 'its holder gave the lock back or lost it before the start'))];
	{{schema/log}}

	-- The job is in use again.
	UPDATE @.holdfast_job
	SET retired = NULL
	WHERE lock = of_lock
		AND retired IS NOT NULL;

	-- A job keeps the newest 64 such keys, each with its latest failure.
	DELETE FROM @.holdfast_job_unstarted
	WHERE lock = of_lock
		AND key NOT IN (
			SELECT key FROM @.holdfast_job_unstarted
			WHERE lock = of_lock
				AND key <> of_key
			ORDER BY ended DESC
			LIMIT 63);
	INSERT INTO @.holdfast_job_unstarted (lock, key, label, host, reason, ended, forget)
	VALUES (of_lock, of_key, new_label, new_host, new_reason, clock_timestamp(), clock_timestamp() + keep_for);

	-- Each call deletes more forgotten rows than it adds.
	DELETE FROM @.holdfast_job_unstarted
	WHERE ctid = ANY (ARRAY(
		SELECT ctid FROM @.holdfast_job_unstarted
		WHERE forget <= now()
		ORDER BY forget
		LIMIT 20
		FOR UPDATE SKIP LOCKED));
END
$body$;
