-- Words the answers of holdfast_acquire.

-- Describes a holder to those who want its lock.
CREATE OR REPLACE FUNCTION @.holdfast_describe_holder(holder @.holdfast_request)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (
		SELECT json_build_object(
			'session', holder.session,
			'label', label,
			'host', host,
			'number', holder.number,
			'ticket', holder.ticket,
			'token_prefix', holder.token_prefix,
			'held_ms', greatest(0, date_part('epoch', clock_timestamp() - holder.since) * 1000)::bigint)
		FROM @.holdfast_session
		WHERE id = holder.session);
END
$body$;

-- Answers a request that is waiting or held. With the queue, it names the newest holder, so that a waiter sees each
-- handover. The tickets only pace a waiter's polls, so those of waiters that have left may count.
CREATE OR REPLACE FUNCTION @.holdfast_answer(own @.holdfast_request, with_queue boolean DEFAULT true)
RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	holder json;
	first_ticket bigint;
	last_ticket bigint;
BEGIN
	IF with_queue THEN
		SELECT
			(SELECT @.holdfast_describe_holder(newest) FROM @.holdfast_request AS newest
			WHERE lock = own.lock AND state = 'held' ORDER BY ticket DESC LIMIT 1),
			(SELECT ticket FROM @.holdfast_request
			WHERE lock = own.lock AND state = 'waiting' ORDER BY ticket LIMIT 1),
			(SELECT ticket FROM @.holdfast_request
			WHERE lock = own.lock AND state = 'waiting' ORDER BY ticket DESC LIMIT 1)
		INTO holder, first_ticket, last_ticket;
	END IF;

	RETURN json_build_object(
		'state', own.state,
		'number', own.number,
		'token_prefix', own.token_prefix,
		'attempt', own.attempt,
		'ticket', own.ticket,
		'holder', holder,
		'waiters', coalesce(last_ticket - first_ticket + 1, 0),
		-- Readers are admitted together, so a place says nothing about a reader's wait.
		'ahead', CASE WHEN own.is_shared THEN 0 ELSE greatest(own.ticket - first_ticket, 0) END);
END
$body$;

-- Answers a request that is refused. It names the caller's own grant, or else the holder in the lowest slot. A
-- scheduler's job, which has an origin but no key, also learns if it yields to another application's job or minimum.
CREATE OR REPLACE FUNCTION @.holdfast_describe_refusal(
	of_session text, of_lock text, limit_in_use int, of_key text, of_origin text)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN json_build_object(
		'state', 'refused',
		'limit_in_use', limit_in_use,
		'schemas', CASE WHEN of_key IS NULL AND of_origin IS NOT NULL THEN (
			SELECT @.holdfast_differing_schemas(origin, of_origin) FROM @.holdfast_request
			WHERE lock = of_lock
				AND state = 'held'
				AND kind IN ('job', 'minimum')
			LIMIT 1)
		END,
		'holder', (
			SELECT @.holdfast_describe_holder(holder) FROM @.holdfast_request AS holder
			WHERE lock = of_lock
				AND state = 'held'
			ORDER BY session <> of_session OR limit_in_use IS NOT NULL, slot, number
			LIMIT 1),
		'waiters', (
			SELECT count(*) FROM @.holdfast_request AS waiter
			WHERE lock = of_lock
				AND state = 'waiting'
				AND (SELECT @.holdfast_is_fresh(s) FROM @.holdfast_session AS s WHERE id = waiter.session)));
END
$body$;

-- Answers a request whose key is used. It is null if the key has no run after all.
CREATE OR REPLACE FUNCTION @.holdfast_describe_use(of_lock text, of_key text, of_origin text)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (
		SELECT json_build_object(
			'state', 'used',
			'run', @.holdfast_describe_run(run),
			'schemas', @.holdfast_differing_schemas(run.origin, of_origin))
		FROM @.holdfast_latest_attempt(of_lock, of_key) AS run);
END
$body$;

-- Answers a copy of a request that has no row any more.
CREATE OR REPLACE FUNCTION @.holdfast_repeat_answer(
	of_session text, of_lane bigint, of_n bigint, of_lock text, of_key text, of_origin text)
RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	last @.holdfast_lane;
BEGIN
	SELECT * INTO last FROM @.holdfast_lane WHERE (session, lane) = (of_session, of_lane);
	IF last.n > of_n THEN
		RETURN json_build_object('state', 'settled');
	ELSIF last.refusal = 'refused' THEN
		RETURN @.holdfast_describe_refusal(of_session, of_lock, last.limit_in_use, of_key, of_origin);
	ELSIF last.refusal = 'used' THEN
		RETURN coalesce(@.holdfast_describe_use(of_lock, of_key, of_origin), json_build_object('state', 'over'));
	END IF;
	RETURN json_build_object('state', 'over');
END
$body$;

-- Names the requests of a session that hold a lock with a number above a given one. One waiter of a client asks
-- this for all of them.
CREATE OR REPLACE FUNCTION @.holdfast_granted(of_session text, of_lock text, above bigint)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (
		SELECT json_agg(concat_ws('.', session, lane, n)) FILTER (WHERE session = of_session)
		FROM @.holdfast_request
		WHERE lock = of_lock
			AND state = 'held'
			AND number > above);
END
$body$;
