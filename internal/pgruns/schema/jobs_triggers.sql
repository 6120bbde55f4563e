-- Keeps the tables of jobs.sql up to date. The triggers ignore missing objects and rights, as during
-- a restore, because they must never keep a job from running.

-- The function of all the triggers. Its argument says what has happened.
CREATE FUNCTION @.holdfast_job_observe() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$
BEGIN
	-- Anyone could attach this function to a table of their own, and so write with its owner's rights.
	IF TG_RELID NOT IN ('@.holdfast_run'::regclass, '@.holdfast_lock_session'::regclass) THEN
		RETURN NEW;
	END IF;
	CASE TG_ARGV[0]
	WHEN 'runs added' THEN
		-- A client names its origin in a setting, because holdfast_run_acquire cannot get another argument.
		INSERT INTO @.holdfast_job_note (lock, number, origin)
		SELECT lock, number, setting FROM added, current_setting('holdfast.origin', true) AS setting WHERE setting <> '' ON CONFLICT DO NOTHING;
		PERFORM @.holdfast_job_follow(lock) FROM (SELECT DISTINCT lock FROM added) AS locks;
	WHEN 'run ending' THEN
		IF NEW.outcome = 'lost' THEN
			NEW.ended := greatest(NEW.started, @.holdfast_job_lost_at(NEW.lock, NEW.number));
		END IF;
		-- A revoked run is lost even if it is released, because its holder releases it whatever became of the work.
		INSERT INTO @.holdfast_job_note (lock, number, cause)
		SELECT lock, number, cause FROM @.holdfast_job_revocation WHERE lock = NEW.lock AND number = NEW.number AND due <= NEW.ended
		ON CONFLICT (lock, number) DO UPDATE SET cause = excluded.cause;
		IF FOUND THEN
			NEW.outcome := 'lost';
		END IF;
	WHEN 'run ended' THEN
		DELETE FROM @.holdfast_job_unstarted WHERE lock = NEW.lock AND key = NEW.key;
		PERFORM @.holdfast_job_follow(NEW.lock);
	WHEN 'run deleted' THEN
		DELETE FROM @.holdfast_job_note WHERE lock = OLD.lock AND number = OLD.number;
		-- The work did not start if the holder never confirmed the run, or takes it back.
		IF (OLD.outcome = 'starting' OR OLD.outcome = 'running' AND @.holdfast_run_held(OLD.lock, OLD.number, true))
		AND NOT EXISTS (SELECT FROM @.holdfast_job WHERE lock = OLD.lock AND retired IS NOT NULL) THEN
			PERFORM @.holdfast_job_start_failed(OLD.lock, OLD.key, OLD.label, OLD.host, '', OLD.remember);
		END IF;
	WHEN 'session ended' THEN
		-- The run itself can end only under its lock's row, and by then the time would be unknown.
		INSERT INTO @.holdfast_job_note (lock, number, lost, cause)
		SELECT lock, number, least(clock_timestamp(), OLD.heard + OLD.ttl), CASE WHEN clock_timestamp() - OLD.heard > OLD.ttl THEN 'expired' ELSE 'ended' END
		FROM @.holdfast_lock_request AS h WHERE session = OLD.id AND state = 'held'
		AND (SELECT r.ended IS NULL FROM @.holdfast_run AS r WHERE r.lock = h.lock AND r.number = h.number LIMIT 1)
		ON CONFLICT (lock, number) DO UPDATE SET lost = excluded.lost, cause = excluded.cause;
	END CASE;
	RETURN NEW;
EXCEPTION WHEN syntax_error_or_access_rule_violation THEN
	RETURN NEW;
END
$body$;

CREATE TRIGGER holdfast_job_runs_added AFTER INSERT ON @.holdfast_run REFERENCING NEW TABLE AS added
FOR EACH STATEMENT EXECUTE FUNCTION @.holdfast_job_observe('runs added');
CREATE TRIGGER holdfast_job_run_ending BEFORE UPDATE ON @.holdfast_run
FOR EACH ROW WHEN (OLD.ended IS NULL AND NEW.ended IS NOT NULL) EXECUTE FUNCTION @.holdfast_job_observe('run ending');
CREATE TRIGGER holdfast_job_run_ended AFTER UPDATE ON @.holdfast_run
FOR EACH ROW WHEN (OLD.ended IS NULL AND NEW.ended IS NOT NULL) EXECUTE FUNCTION @.holdfast_job_observe('run ended');
CREATE TRIGGER holdfast_job_run_deleted AFTER DELETE ON @.holdfast_run
FOR EACH ROW EXECUTE FUNCTION @.holdfast_job_observe('run deleted');
CREATE TRIGGER holdfast_job_session_ended AFTER DELETE ON @.holdfast_lock_session
FOR EACH ROW EXECUTE FUNCTION @.holdfast_job_observe('session ended');
