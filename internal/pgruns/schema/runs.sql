-- The runs of jobs, beside the tables of the PostgreSQL engine. @ stands for the schema.
--
-- These functions wrap the engine's own, which stay as they are, so clients that know nothing of
-- runs share the locks. The rules:
--
--  1. A run is written in the transaction in which its client learns of the grant. A waiter that
--     has died never asks, so it uses no key.
--  2. A run that is 'starting' has not used its key yet. It is deleted if its grant ends.
--  3. A run that is 'running' is lost if its grant ends by anything but holdfast_run_release. The
--     next request with a key records that.
--  4. The runs of a lock change only under the lock's own row, except that anyone may delete
--     forgotten ones. Only the newest run of a lock can be without an end.
CREATE TABLE @.holdfast_run (
	lock text COLLATE "C" NOT NULL,
	key text COLLATE "C" NOT NULL,
	attempt int NOT NULL, -- from 1; a key keeps its last four
	number bigint NOT NULL, -- of the grant
	outcome text NOT NULL CHECK (outcome IN ('starting', 'running', 'succeeded', 'failed', 'lost')),
	label text NOT NULL,
	host text NOT NULL,
	schedule text NOT NULL,
	remember interval NOT NULL,
	started timestamptz NOT NULL,
	ended timestamptz,
	forget timestamptz, -- null until it has ended
	exit_code int,
	signal text
);
ALTER TABLE @.holdfast_run ADD PRIMARY KEY (lock, key, attempt);
CREATE INDEX holdfast_run_order ON @.holdfast_run (lock, number);
CREATE INDEX holdfast_run_expiry ON @.holdfast_run (forget);

-- Reports whether a grant is held. With leased, an expired session counts as ended before it is reaped.
CREATE FUNCTION @.holdfast_run_held(of_lock text, of_number bigint, leased boolean) RETURNS boolean LANGUAGE plpgsql STABLE AS $body$
BEGIN
	RETURN EXISTS (SELECT FROM @.holdfast_lock_request AS r JOIN @.holdfast_lock_session AS s ON s.id = r.session
		WHERE r.lock = of_lock AND r.state = 'held' AND r.number = of_number AND (NOT leased OR now() - s.heard <= s.ttl));
END
$body$;

-- Describes an attempt with the earlier ones, in the fields of the Go client. It is null if there is none.
CREATE FUNCTION @.holdfast_run_describe(of_lock text, of_key text, of_attempt int) RETURNS json LANGUAGE plpgsql STABLE AS $body$
DECLARE
	r @.holdfast_run;
BEGIN
	SELECT * INTO r FROM @.holdfast_run WHERE lock = of_lock AND key = of_key AND attempt = of_attempt;
	IF NOT FOUND OR r.forget <= now() THEN
		RETURN NULL;
	ELSIF r.ended IS NULL AND @.holdfast_run_held(of_lock, r.number, true) THEN
		r.outcome := 'running';
	ELSIF r.outcome = 'starting' THEN
		RETURN @.holdfast_run_describe(of_lock, of_key, of_attempt - 1);
	ELSIF r.outcome = 'running' THEN
		r.outcome := 'lost';
		r.ended := now();
		r.forget := now() + r.remember;
	END IF;
	RETURN json_build_object('Key', r.key, 'Outcome', r.outcome, 'Attempts', r.attempt, 'Grant', r.number, 'Label', r.label, 'Host', r.host, 'Schedule', r.schedule,
		'Started', to_char(r.started AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), 'Ended', to_char(r.ended AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'),
		'StartedAgo', (greatest(extract(epoch FROM now() - r.started), 0) * 1e9)::bigint, 'EndedAgo', (greatest(extract(epoch FROM now() - r.ended), 0) * 1e9)::bigint,
		'ForgetIn', (extract(epoch FROM r.forget - now()) * 1e9)::bigint,
		'Exit', CASE WHEN r.exit_code IS NOT NULL THEN json_build_object('Code', r.exit_code, 'Signal', r.signal) END,
		'Previous', @.holdfast_run_describe(of_lock, of_key, of_attempt - 1));
END
$body$;

-- Ends the run of a grant, if it has not ended. The caller has locked the lock's row.
CREATE FUNCTION @.holdfast_run_end(of_lock text, of_number bigint, result text, new_code int, new_signal text) RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	r @.holdfast_run;
BEGIN
	-- A holder that reports a success has worked, even if it did not confirm.
	DELETE FROM @.holdfast_run WHERE lock = of_lock AND number = of_number AND outcome = 'starting' AND result <> 'succeeded';
	UPDATE @.holdfast_run SET outcome = result, ended = clock_timestamp(), forget = clock_timestamp() + remember, exit_code = new_code, signal = new_signal
	WHERE lock = of_lock AND number = of_number AND ended IS NULL RETURNING * INTO r;
	IF r.attempt > 1 THEN -- or an earlier attempt could outlast this one, and stand for the key
		UPDATE @.holdfast_run SET forget = r.forget WHERE lock = of_lock AND key = r.key AND attempt < r.attempt;
	END IF;
END
$body$;

-- holdfast_lock_acquire for a request with a key. Its state is 'used' if a run refuses it.
CREATE FUNCTION @.holdfast_run_acquire(of_session text, of_lane bigint, of_n bigint, of_lock text, only_try boolean,
	of_key text, retry_failed boolean, await_outcome boolean, will_confirm boolean, remember_ms bigint, new_schedule text) RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	answer jsonb := @.holdfast_lock_acquire(of_session, of_lane, of_n, of_lock, only_try);
	mine bigint := CASE WHEN answer->>'state' = 'held' THEN answer->>'number' END;
	newest @.holdfast_run;
	latest @.holdfast_run;
BEGIN
	IF answer->>'lock' IS DISTINCT FROM of_lock THEN
		RETURN answer;
	END IF;
	IF mine IS NOT NULL THEN
		PERFORM @.holdfast_lock_durably();
		PERFORM FROM @.holdfast_lock WHERE name = of_lock FOR UPDATE;
		IF NOT @.holdfast_run_held(of_lock, mine, false) THEN
			RETURN @.holdfast_lock_acquire(of_session, of_lane, of_n, of_lock, only_try); -- it says what became of the grant
		END IF;
	END IF;
	SELECT * INTO newest FROM @.holdfast_run WHERE lock = of_lock ORDER BY number DESC LIMIT 1;
	IF FOUND AND newest.ended IS NULL AND NOT @.holdfast_run_held(of_lock, newest.number, false) THEN
		PERFORM FROM @.holdfast_lock WHERE name = of_lock FOR UPDATE;
		PERFORM @.holdfast_run_end(of_lock, newest.number, 'lost', NULL, NULL);
	END IF;

	SELECT * INTO latest FROM @.holdfast_run WHERE lock = of_lock AND key = of_key AND (forget IS NULL OR forget > now()) ORDER BY attempt DESC LIMIT 1;
	IF latest.number = mine THEN -- the call is repeated
		RETURN answer || jsonb_build_object('attempt', latest.attempt);
	END IF;
	IF latest.outcome = 'succeeded' OR FOUND AND NOT retry_failed AND (latest.ended IS NOT NULL OR only_try OR latest.outcome = 'running' AND NOT await_outcome) THEN
		answer := jsonb_build_object('state', 'used', 'run', @.holdfast_run_describe(of_lock, of_key, latest.attempt));
		IF answer->>'run' IS NOT NULL THEN -- otherwise its holder has just gone without starting
			PERFORM @.holdfast_lock_drop(of_session, of_lane, of_n);
			RETURN answer;
		END IF;
		RETURN @.holdfast_lock_answer(of_session, of_lane, of_n, of_lock);
	END IF;
	IF mine IS NULL THEN
		RETURN answer;
	END IF;

	DELETE FROM @.holdfast_run WHERE lock = of_lock AND key = of_key AND (latest.attempt IS NULL OR attempt NOT BETWEEN latest.attempt - 2 AND latest.attempt);
	INSERT INTO @.holdfast_run (lock, key, attempt, number, outcome, label, host, schedule, remember, started)
	SELECT of_lock, of_key, coalesce(latest.attempt, 0) + 1, mine, CASE WHEN will_confirm THEN 'starting' ELSE 'running' END, label, host, new_schedule,
		remember_ms * interval '1 ms', clock_timestamp()
	FROM @.holdfast_lock_session WHERE id = of_session;
	IF NOT FOUND THEN
		RETURN json_build_object('state', 'lost');
	END IF;
	-- Each run deletes more forgotten rows than it adds, and never so many that it becomes slow. A plan
	-- that was cached while the table was small would scan all of it.
	EXECUTE 'DELETE FROM @.holdfast_run WHERE ctid = ANY (ARRAY(SELECT ctid FROM @.holdfast_run WHERE forget <= now() ORDER BY forget LIMIT 20 FOR UPDATE SKIP LOCKED))';
	RETURN answer || jsonb_build_object('attempt', coalesce(latest.attempt, 0) + 1);
END
$body$;

-- Uses up the key of a held grant, or with used = false takes its run back.
CREATE FUNCTION @.holdfast_run_confirm(of_lock text, of_number bigint, used boolean) RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	PERFORM @.holdfast_lock_durably();
	PERFORM FROM @.holdfast_lock WHERE name = of_lock FOR UPDATE;
	IF NOT used THEN
		DELETE FROM @.holdfast_run WHERE lock = of_lock AND number = of_number AND (ended IS NULL OR outcome = 'lost');
		RETURN json_build_object('state', 'recorded');
	END IF;
	UPDATE @.holdfast_run SET outcome = 'running' WHERE lock = of_lock AND number = of_number AND ended IS NULL AND @.holdfast_run_held(of_lock, of_number, false);
	RETURN json_build_object('state', CASE WHEN FOUND THEN 'recorded' ELSE 'over' END);
END
$body$;

-- holdfast_lock_drop for a grant with a run. Its state is 'over' if the outcome came too late.
CREATE FUNCTION @.holdfast_run_release(of_session text, of_lane bigint, of_n bigint, of_lock text, of_number bigint, failed boolean, new_code text, new_signal text)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	PERFORM FROM @.holdfast_lock WHERE name = of_lock FOR UPDATE;
	IF @.holdfast_run_held(of_lock, of_number, false) THEN
		PERFORM @.holdfast_run_end(of_lock, of_number, CASE WHEN failed THEN 'failed' ELSE 'succeeded' END, nullif(new_code, '')::int, new_signal);
	END IF;
	PERFORM @.holdfast_lock_drop(of_session, of_lane, of_n);
	RETURN json_build_object('state',
		CASE WHEN EXISTS (SELECT FROM @.holdfast_run WHERE lock = of_lock AND number = of_number AND outcome IN ('succeeded', 'failed')) THEN 'recorded' ELSE 'over' END);
END
$body$;

-- Forgets a key that is not running, and describes its run.
CREATE FUNCTION @.holdfast_run_clear(of_lock text, of_key text) RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	run json;
BEGIN
	PERFORM FROM @.holdfast_lock WHERE name = of_lock FOR UPDATE;
	run := @.holdfast_run_describe(of_lock, of_key, (SELECT max(attempt) FROM @.holdfast_run WHERE lock = of_lock AND key = of_key));
	IF run->>'Outcome' <> 'running' THEN
		DELETE FROM @.holdfast_run WHERE lock = of_lock AND key = of_key;
	END IF;
	RETURN run;
END
$body$;
