-- Stores how runs have ended. A key counts as failed from a run that failed, was lost or did not start, until a
-- later attempt ends, or it is dismissed or forgotten. The callers of these functions have the lock's mutex.

-- Stores an outcome, with all that follows from it for its key and its job.
CREATE OR REPLACE FUNCTION @.holdfast_record(run @.holdfast_outcome)
RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	job @.holdfast_schedule;
BEGIN
	SELECT * INTO job FROM @.holdfast_schedule WHERE lock = run.lock;
	run.is_failing := run.is_failing AND job.retired IS NULL;

	IF run.attempt = 0 THEN
		IF job.retired IS NOT NULL
			OR @.holdfast_has_succeeded(run.lock, run.key) -- another host has done the work
		THEN
			RETURN;
		END IF;
		-- A job keeps the newest 64 such keys, each with its latest failure.
		DELETE FROM @.holdfast_outcome
		WHERE lock = run.lock
			AND is_failing
			AND attempt = 0
			AND key <> ALL (ARRAY(
				SELECT key FROM @.holdfast_outcome
				WHERE lock = run.lock
					AND is_failing
					AND attempt = 0
					AND key <> run.key
				ORDER BY ended DESC
				LIMIT 63));
	ELSE
		-- A key keeps its last four attempts, including the new one. A forgotten key keeps none.
		DELETE FROM @.holdfast_outcome
		WHERE lock = run.lock
			AND key = run.key
			AND attempt NOT BETWEEN greatest(run.attempt - 3, 1) AND run.attempt - 1;
	END IF;

	-- The attempts are forgotten together, or an earlier one could outlast this one and stand for the key.
	IF run.attempt > 1 THEN
		UPDATE @.holdfast_outcome
		SET forget = run.forget,
			is_failing = false
		WHERE lock = run.lock
			AND key = run.key;
	END IF;
	INSERT INTO @.holdfast_outcome SELECT run.*;

	IF run.outcome IN ('failed', 'not-started') THEN -- the expiry or revocation of a lost run has its own record
		PERFORM @.holdfast_log_failure(run);
	ELSIF run.outcome = 'succeeded'
		AND job.declared IS NOT NULL
	THEN
		UPDATE @.holdfast_schedule SET last_success = run.ended WHERE lock = run.lock;
		-- That rule is the default for scheduled runs, where each occurrence replaces the last.
		IF job.failures = 'until-success'
			OR (job.failures = ''
				AND run.schedule <> '')
		THEN
			-- Other work of the same occurrence, which this run has displaced, is still not done.
			PERFORM @.holdfast_dismiss_keys(run.lock, NULL, spared => run.key || ' (skipped)');
		END IF;
	END IF;

	PERFORM @.holdfast_forget(1);
END
$body$;

-- Deletes more forgotten rows than some new runs have added, and never so many that a run becomes slow.
CREATE OR REPLACE FUNCTION @.holdfast_forget(new_runs int)
RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	DELETE FROM @.holdfast_outcome
	WHERE ctid = ANY (ARRAY(
		SELECT ctid FROM @.holdfast_outcome
		WHERE forget <= now()
			AND remember >= '0' -- in the words of the partial index
		ORDER BY forget
		LIMIT 20 * new_runs
		FOR UPDATE SKIP LOCKED));
END
$body$;

CREATE OR REPLACE FUNCTION @.holdfast_has_succeeded(of_lock text, of_key text)
RETURNS boolean LANGUAGE plpgsql AS $body$
BEGIN
	RETURN EXISTS (
		SELECT FROM @.holdfast_outcome
		WHERE lock = of_lock
			AND key = of_key
			AND outcome = 'succeeded'
			AND forget > now());
END
$body$;

-- Stops counting one key as failed, or all if of_key is null, except for one failure to start. Their runs stay, so
-- those keys stay used.
CREATE OR REPLACE FUNCTION @.holdfast_dismiss_keys(of_lock text, of_key text, spared text DEFAULT NULL)
RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	DELETE FROM @.holdfast_outcome
	WHERE lock = of_lock
		AND is_failing
		AND key = coalesce(of_key, key)
		AND attempt = 0
		AND key IS DISTINCT FROM spared;
	UPDATE @.holdfast_outcome
	SET is_failing = false
	WHERE lock = of_lock
		AND is_failing
		AND key = coalesce(of_key, key)
		AND attempt <> 0;
END
$body$;

CREATE OR REPLACE FUNCTION @.holdfast_log_failure(run @.holdfast_outcome)
RETURNS void LANGUAGE sql AS $body$
	SELECT @.holdfast_log(CASE run.outcome
		WHEN 'failed' THEN json_build_object(
			'event', 'run failed',
			'time', run.ended,
			'lock', run.lock,
			'token', run.number::text,
			'label', run.label,
			'host', run.host,
			'since', run.started,
			'held_seconds', @.holdfast_seconds(run.ended - run.started),
			'key', run.key,
			'attempt', run.attempt,
			'exit_code', run.exit_code,
			'signal', nullif(run.signal, ''))
		ELSE json_build_object(
			'event', 'run did not start',
			'time', run.ended,
			'lock', run.lock,
			'label', run.label,
			'host', run.host,
			'key', run.key,
			'reason', coalesce(run.cause, 'its holder gave the lock back or lost it before the start'))
	END)
$body$;
