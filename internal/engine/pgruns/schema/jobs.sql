-- Declares and retires jobs, and dismisses their failures. Nothing here decides whether a key may run.

-- Stores a schedule. With if_new, it leaves a declared or retired job as it is. With restart, earlier occurrences
-- are not expected. A provisional schedule replaces only a declaration that a run could have made.
CREATE OR REPLACE FUNCTION @.holdfast_declare(
	of_lock text, new_cron text, new_zone text, new_every_ms bigint, new_grace_ms bigint, new_failures text,
	if_new boolean, restart boolean, provisional boolean DEFAULT false)
RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	PERFORM @.holdfast_enter(of_lock);
	INSERT INTO @.holdfast_schedule AS job
		(lock, cron, time_zone, every_ms, grace_ms, failures, declared, restarted, last_success, is_provisional)
	VALUES (of_lock, new_cron, new_zone, new_every_ms, new_grace_ms, new_failures, now(),
		CASE WHEN restart THEN now() END, (SELECT ended FROM @.holdfast_last_success(of_lock)), provisional)
	-- A job that returns from retirement gets no earlier success, or it would be overdue at once.
	ON CONFLICT (lock) DO UPDATE
	SET cron = new_cron,
		time_zone = new_zone,
		every_ms = new_every_ms,
		grace_ms = new_grace_ms,
		failures = new_failures,
		declared = coalesce(job.declared, now()), -- or each deployment would hide a stopped job
		restarted = coalesce(excluded.restarted, job.restarted),
		retired = NULL,
		is_provisional = provisional
	WHERE NOT if_new
		AND (NOT provisional
			OR (job.cron <> '' AND job.grace_ms = 0 AND job.failures = ''));
END
$body$;

-- Stops counting one key as failed, or all if of_key is empty. It returns their number, or null if there is no
-- such job.
CREATE OR REPLACE FUNCTION @.holdfast_dismiss(of_lock text, of_key text)
RETURNS bigint LANGUAGE plpgsql AS $body$
DECLARE
	key_count bigint;
BEGIN
	PERFORM @.holdfast_enter(of_lock);
	IF NOT EXISTS (SELECT FROM @.holdfast_schedule WHERE lock = of_lock AND declared IS NOT NULL)
		AND NOT EXISTS (SELECT FROM @.holdfast_runs WHERE lock = of_lock)
	THEN
		RETURN NULL;
	END IF;

	SELECT count(*) INTO key_count FROM @.holdfast_failures WHERE lock = of_lock AND of_key IN ('', key);
	PERFORM @.holdfast_dismiss_keys(of_lock, nullif(of_key, ''));
	RETURN key_count;
END
$body$;

-- Removes a job's schedule and dismisses its failures. It returns false if there is no such job.
CREATE OR REPLACE FUNCTION @.holdfast_retire(of_lock text)
RETURNS boolean LANGUAGE plpgsql AS $body$
BEGIN
	IF @.holdfast_dismiss(of_lock, '') IS NULL THEN -- this also takes the mutex
		RETURN false;
	END IF;
	DELETE FROM @.holdfast_schedule WHERE lock = of_lock;
	INSERT INTO @.holdfast_schedule (lock, retired) VALUES (of_lock, clock_timestamp());
	RETURN true;
END
$body$;

-- Records that the work for a key could not start, unless it has succeeded. The key stays free.
CREATE OR REPLACE FUNCTION @.holdfast_start_failed(
	of_lock text, of_key text, label text, host text, reason text, remember_ms bigint)
RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	failure @.holdfast_outcome;
BEGIN
	PERFORM @.holdfast_enter(of_lock);
	IF @.holdfast_has_succeeded(of_lock, of_key) THEN
		RETURN;
	END IF;

	-- The job is in use again.
	DELETE FROM @.holdfast_schedule WHERE lock = of_lock AND retired IS NOT NULL;

	failure.lock := of_lock;
	failure.key := of_key;
	failure.attempt := 0;
	failure.outcome := 'not-started';
	failure.cause := nullif(reason, '');
	failure.is_failing := true;
	failure.label := label;
	failure.host := host;
	failure.schedule := '';
	failure.remember := remember_ms * interval '1 ms';
	failure.started := clock_timestamp();
	failure.ended := failure.started;
	failure.forget := failure.ended + failure.remember;
	PERFORM @.holdfast_record(failure);
END
$body$;

-- Notes that a holder has outlasted the time that its work should take. Only reports read the mark.
CREATE OR REPLACE FUNCTION @.holdfast_mark_overdue(of_lock text, of_number bigint)
RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	PERFORM @.holdfast_enter(of_lock);
	UPDATE @.holdfast_request
	SET overdue = coalesce(overdue, clock_timestamp())
	WHERE lock = of_lock
		AND state = 'held'
		AND number = of_number;
END
$body$;
