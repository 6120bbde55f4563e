-- Asks for a lock: an exclusive one, a permit, a shared one, or the run of a job's key.
--
-- A request is named by its session, a lane and a number n. A lane carries one of the session's requests at a time,
-- and n increases on it. Any message can arrive late or twice, so a request is new only if it raises its lane's n.
-- A cancellation raises it too. The client repeats the call while the state is 'waiting', and a notification tells
-- it when that is worthwhile. Any other state ends its polls:
--
--   held     The caller has the lock. With a key, its run has begun.
--   refused  The lock is busy and the caller will not wait, or it is in use with another limit.
--   used     Another run is using the key, or has used it.
--   over     The request was cancelled, or its grant has ended.
--   settled  The client has made a later request on the lane.
--   lost     The session has ended.
CREATE OR REPLACE FUNCTION @.holdfast_acquire(
	of_session text,
	of_lane bigint,
	of_n bigint,
	of_lock text,
	only_try boolean,
	of_permits int DEFAULT 1, -- the semaphore's limit; a request takes one permit
	shared boolean DEFAULT false,
	awaits_limit boolean DEFAULT false, -- queue even if the semaphore is in use with another limit
	max_hold_ms bigint DEFAULT NULL, -- the grant is revoked after this time
	of_kind text DEFAULT 'plain', -- for reports; it changes no decision
	-- The rest is for a run.
	of_key text DEFAULT NULL,
	retry_failed boolean DEFAULT false, -- the key may run again unless it has succeeded
	await_outcome boolean DEFAULT false, -- queue while another holder runs the key, instead of being refused
	will_confirm boolean DEFAULT true, -- if the run ends before holdfast_confirm, the key can run again
	remember_ms bigint DEFAULT NULL, -- how long the key stays used; null for 45 days
	of_schedule text DEFAULT '', -- declares the job, unless it is empty
	of_origin text DEFAULT NULL) -- the application's schema; a scheduler's job has one too
RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	polled @.holdfast_request;
	own @.holdfast_request;
	is_new boolean;
	found_lock text; -- 'idle' without any request, 'open' if nobody waits, or 'queue'
	key_refusal json;
	limit_in_use int;
BEGIN
	IF of_permits NOT BETWEEN 1 AND 1000 -- each grant reads all holders
		OR (of_permits > 1)::int + shared::int + (of_key IS NOT NULL)::int > 1 -- more than one of the three
	THEN
		RAISE invalid_parameter_value USING
			MESSAGE = 'holdfast: want 1 to 1000 permits, and only one of a limit, a shared lock and a key';
	END IF;
	PERFORM @.holdfast_begin(); -- checks the isolation level, and makes the commit durable

	-- 1. Take the lock's mutex. If that is busy, a waiter's poll returns at once, because whoever has the mutex
	-- serves the waiters. A waiter with a key goes on, because only it can check that key.
	IF NOT pg_try_advisory_xact_lock(@.holdfast_mutex(of_lock)) THEN
		SELECT * INTO polled FROM @.holdfast_request WHERE (session, lane, n) = (of_session, of_lane, of_n);
		IF polled.state = 'waiting'
			AND polled.key IS NULL
		THEN
			RETURN @.holdfast_answer(polled);
		END IF;
		PERFORM pg_advisory_xact_lock(@.holdfast_mutex(of_lock));
	END IF;

	-- 2. Remove dead holders, and serve the earlier waiters. This may grant the caller's own waiting request,
	-- which is named so that it gets no notification.
	found_lock := @.holdfast_settle(of_lock, concat_ws('.', of_session, of_lane, of_n));
	IF NOT @.holdfast_is_alive(of_session) THEN
		RETURN json_build_object('state', 'lost');
	END IF;

	-- 3. Find the request, or make it. A new one is stored only in step 6, so only its lane notes a refusal.
	IF found_lock <> 'idle' THEN
		SELECT * INTO own FROM @.holdfast_request WHERE (session, lane, n) = (of_session, of_lane, of_n);
	END IF;
	is_new := own.state IS NULL;
	IF is_new THEN
		IF NOT @.holdfast_raise_lane(of_session, of_lane, of_n) THEN -- it is a copy of one that has ended
			RETURN @.holdfast_repeat_answer(of_session, of_lane, of_n, of_lock, of_key, of_origin);
		END IF;
		own.session := of_session;
		own.lane := of_lane;
		own.n := of_n;
		own.lock := of_lock;
		own.state := 'waiting';
		own.kind := of_kind;
		own.origin := of_origin;
		own.permits := of_permits;
		own.is_shared := shared;
		own.max_hold := max_hold_ms * interval '1 ms';
		IF of_key IS NOT NULL THEN
			own.key := of_key;
			own.remember := coalesce(remember_ms * interval '1 ms', @.holdfast_default_remember());
			own.schedule := of_schedule;
		END IF;
	ELSIF own.state = 'freed' -- an operator has ended its grant
		OR own.lock <> of_lock -- the client has used the name twice
	THEN
		RETURN json_build_object('state', 'over');
	END IF;

	-- 4. Refuse a used key. Each poll checks again, until the caller's own run has begun and so has a stage.
	IF own.key IS NOT NULL
		AND own.stage IS NULL
	THEN
		key_refusal := @.holdfast_check_key(own, only_try, retry_failed, await_outcome);
		IF key_refusal IS NOT NULL THEN
			PERFORM @.holdfast_note_refusal(own, 'used');
			IF NOT is_new THEN
				DELETE FROM @.holdfast_request WHERE (session, lane, n) = (of_session, of_lane, of_n);
				PERFORM @.holdfast_settle(of_lock);
			END IF;
			RETURN key_refusal;
		END IF;
	END IF;

	-- 5. Grant a new request if nobody is ahead of it and it fits beside the holders. Otherwise refuse or queue it.
	IF is_new
		AND found_lock <> 'queue'
	THEN
		own := @.holdfast_admit(own); -- it is now 'held' with a token, or else unchanged
	END IF;
	IF is_new
		AND own.state = 'waiting'
	THEN
		-- The holders' limit, if it differs. The request may wait until they have left, unless either limit is 1:
		-- the name is then used both as a lock and as a semaphore, which is a mistake.
		limit_in_use := (
			SELECT nullif(permits, of_permits) FROM @.holdfast_request
			WHERE lock = of_lock
				AND state = 'held'
			LIMIT 1);
		IF only_try
			OR (limit_in_use IS NOT NULL
				AND NOT (awaits_limit AND least(limit_in_use, of_permits) > 1))
		THEN
			PERFORM @.holdfast_note_refusal(own, 'refused', limit_in_use);
			RETURN @.holdfast_describe_refusal(of_session, of_lock, limit_in_use, of_key, of_origin);
		END IF;
		own.since := clock_timestamp();
		own.ticket := 1 + coalesce(
			@.holdfast_last_ticket(of_lock, 'waiting'),
			@.holdfast_last_ticket(of_lock, 'held'),
			0);
	END IF;

	-- 6. Store the request. A run begins only in its client's own call, so a dead waiter uses no key.
	IF own.state = 'held'
		AND own.key IS NOT NULL
		AND own.stage IS NULL
	THEN
		own := @.holdfast_begin_run(own, will_confirm);
	END IF;
	IF is_new THEN
		INSERT INTO @.holdfast_request SELECT own.*;
	ELSIF own.state = 'held' THEN
		-- This writes even if nothing changes, so that the commit waits for the disk and the standbys. The release
		-- that made the grant may not have done so.
		UPDATE @.holdfast_request
		SET stage = own.stage,
			attempt = own.attempt,
			started = own.started
		WHERE (session, lane, n) = (of_session, of_lane, of_n);
		IF NOT FOUND THEN
			RETURN json_build_object('state', 'lost'); -- its session has just ended
		END IF;
	END IF;

	-- A request that was granted at once has no use for the state of the queue.
	RETURN @.holdfast_answer(own, with_queue => own.state = 'waiting' OR NOT is_new);
END
$body$;

-- Notes a request on its lane, and reports whether it is new.
CREATE OR REPLACE FUNCTION @.holdfast_raise_lane(of_session text, of_lane bigint, of_n bigint)
RETURNS boolean LANGUAGE plpgsql AS $body$
BEGIN
	INSERT INTO @.holdfast_lane AS last (session, lane, n)
	VALUES (of_session, of_lane, of_n)
	ON CONFLICT (session, lane) DO UPDATE
	SET n = of_n,
		refusal = NULL,
		limit_in_use = NULL
	WHERE last.n < of_n;
	RETURN FOUND;
END
$body$;

-- Notes a refusal on the request's lane, so that a repeated call gets the same answer.
CREATE OR REPLACE FUNCTION @.holdfast_note_refusal(r @.holdfast_request, answer text, other_limit int DEFAULT NULL)
RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	UPDATE @.holdfast_lane
	SET refusal = answer,
		limit_in_use = other_limit
	WHERE (session, lane, n) = (r.session, r.lane, r.n);
END
$body$;
