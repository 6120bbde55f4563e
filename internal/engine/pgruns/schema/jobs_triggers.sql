-- Keeps the tables of jobs up to date. jobs_attach.sql creates the triggers.

-- The function of all the triggers. Its argument says what has happened.
CREATE OR REPLACE FUNCTION @.holdfast_job_observe()
RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$
BEGIN
	-- Anyone could attach this function to a table of their own, and so write with its owner's rights.
	IF TG_RELID NOT IN ('@.holdfast_run'::regclass, '@.holdfast_lock_session'::regclass) THEN
		RETURN NEW;
	END IF;

	CASE TG_ARGV[0]
	WHEN 'runs added' THEN
		-- A client names its origin in a setting, because holdfast_run_acquire cannot get another argument.
		INSERT INTO @.holdfast_job_note (lock, number, origin)
		SELECT lock, number, setting
		FROM added, current_setting('holdfast.origin', true) AS setting
		WHERE setting <> ''
		ON CONFLICT DO NOTHING;
		PERFORM @.holdfast_job_follow(lock) FROM (SELECT DISTINCT lock FROM added) AS locks;

	WHEN 'run ending' THEN
		-- A lost run has ended with its lease, which may be long before a call notices.
		IF NEW.outcome = 'lost' THEN
			{{schema/await_runs}}
			{{schema/await_jobs}}
			NEW.ended := greatest(NEW.started, @.holdfast_job_lost_at(NEW.lock, NEW.number));
		END IF;
		-- A revoked run is lost even if it is released, because its holder releases it whatever became of the work.
		INSERT INTO @.holdfast_job_note (lock, number, cause)
		SELECT lock, number, cause
		FROM @.holdfast_job_revocation
		WHERE lock = NEW.lock
			AND number = NEW.number
			-- A maximum hold that was not reached has revoked nothing. Counting it would turn a success
			-- into a loss, and a retry would run the job again.
			AND due <= NEW.ended
		ON CONFLICT (lock, number) DO UPDATE SET cause = excluded.cause;
		IF FOUND THEN
			NEW.outcome := 'lost';
		END IF;

	WHEN 'run ended' THEN
		-- The run replaces an earlier failure to start its key.
		DELETE FROM @.holdfast_job_unstarted
		WHERE lock = NEW.lock
			AND key = NEW.key;
		PERFORM @.holdfast_job_follow(NEW.lock);

	WHEN 'run deleted' THEN
		DELETE FROM @.holdfast_job_note
		WHERE lock = OLD.lock
			AND number = OLD.number;
		-- A run whose loss was never recorded has replaced its key's failure to start all the same.
		IF OLD.outcome = 'running'
			AND NOT @.holdfast_run_held(OLD.lock, OLD.number, true)
		THEN
			DELETE FROM @.holdfast_job_unstarted
			WHERE lock = OLD.lock
				AND key = OLD.key;
		END IF;
		-- The work did not start if the holder never confirmed the run, or takes it back.
		IF (OLD.outcome = 'starting'
				OR (OLD.outcome = 'running'
					AND @.holdfast_run_held(OLD.lock, OLD.number, true)))
			-- Recording it would end a retirement.
			AND NOT EXISTS (
				SELECT FROM @.holdfast_job
				WHERE lock = OLD.lock
					AND retired IS NOT NULL)
		THEN
			PERFORM @.holdfast_job_start_failed(OLD.lock, OLD.key, OLD.label, OLD.host, '', OLD.remember);
		END IF;

	WHEN 'session ended' THEN
		-- The run itself can end only under its lock's row, and by then the time would be unknown.
		INSERT INTO @.holdfast_job_note (lock, number, lost, cause)
		SELECT lock, number, least(clock_timestamp(), OLD.heard + OLD.ttl), coalesce(
			-- A revocation that came first is the cause, and its row may go as soon as the session has.
			(SELECT revocation.cause FROM @.holdfast_job_revocation AS revocation
			WHERE revocation.lock = holder.lock
				AND revocation.number = holder.number
				AND revocation.due <= least(clock_timestamp(), OLD.heard + OLD.ttl)),
			CASE WHEN clock_timestamp() - OLD.heard > OLD.ttl THEN 'expired' ELSE 'ended' END)
		FROM @.holdfast_lock_request AS holder
		WHERE session = OLD.id
			AND state || '' = 'held'
			-- The grant has a run that has not ended.
			AND (SELECT r.ended IS NULL FROM @.holdfast_run AS r
				WHERE r.lock = holder.lock
					AND r.number = holder.number
				LIMIT 1)
		ON CONFLICT (lock, number) DO UPDATE
		SET lost = excluded.lost,
			cause = excluded.cause;
	END CASE;
	RETURN NEW;
EXCEPTION WHEN syntax_error_or_access_rule_violation THEN
	RETURN NEW; -- a missing object or right, as during a restore, must never keep a job from running
END
$body$;
