-- Revokes grants. A revoked grant stays held, and its session's keepalives tell the holder to stop and release it.
-- If the holder keeps its session and does not, the grant ends one TTL after the first such keepalive.

-- Begins an operator's call: takes a lock's mutex, and records the loss of a holder that has died.
CREATE OR REPLACE FUNCTION @.holdfast_enter(of_lock text)
RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	PERFORM @.holdfast_begin();
	PERFORM pg_advisory_xact_lock(@.holdfast_mutex(of_lock));
	PERFORM @.holdfast_settle(of_lock);
END
$body$;

-- Gates may refuse the token of a revoked reader, so nobody may join those who share it.
CREATE OR REPLACE FUNCTION @.holdfast_seal(revoked @.holdfast_request)
RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	IF revoked.is_shared
		AND revoked.state = 'held'
	THEN
		UPDATE @.holdfast_request SET is_sealed = true WHERE lock = revoked.lock AND state = 'held';
	END IF;
END
$body$;

-- Describes a revocation for the log.
CREATE OR REPLACE FUNCTION @.holdfast_describe_revocation(
	event text, at timestamptz, r @.holdfast_request, s @.holdfast_session,
	operator_name text DEFAULT NULL, at_once boolean DEFAULT NULL)
RETURNS json LANGUAGE sql AS $body$
	SELECT json_build_object(
		'event', event,
		'time', at,
		'lock', r.lock,
		'token', r.token::text,
		'label', s.label,
		'host', s.host,
		'since', r.since,
		'held_seconds', @.holdfast_seconds(at - r.since),
		'by', operator_name,
		'at_once', at_once)
$body$;

-- Revokes a grant for an operator, and with at_once also frees its lock. It returns the revocation token, or null
-- if the grant is not held. The call can be repeated until the holder has released the grant.
CREATE OR REPLACE FUNCTION @.holdfast_revoke(of_lock text, of_number bigint, operator_name text, at_once boolean)
RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	r @.holdfast_request;
	s @.holdfast_session;
	token record;
	event text; -- null if an earlier call has done it all
BEGIN
	PERFORM @.holdfast_enter(of_lock);
	SELECT * INTO r
	FROM @.holdfast_request
	WHERE lock = of_lock
		AND state IN ('held', 'freed')
		AND number = of_number
	FOR UPDATE; -- or the end of its session could record it too
	IF NOT FOUND THEN
		RETURN NULL;
	ELSIF r.state = 'freed' THEN
		RETURN json_build_object('token_prefix', r.fence_prefix, 'unchanged', true);
	END IF;
	event := CASE WHEN r.fence IS NULL THEN 'revoked' WHEN at_once THEN 'freed' END;

	-- The first cause stays.
	IF @.holdfast_revocation(r, clock_timestamp()) IS NULL THEN
		r.revoke_at := clock_timestamp();
		r.revoked_by := operator_name;
	END IF;
	-- The token is made while the grant is held, so that it is below the successor's. It is made again after a new
	-- base, because a token that was lost may be higher.
	token := @.holdfast_next_token();
	IF r.fence IS NULL
		OR r.fence <= token.base
	THEN
		r.fence := token.number;
		r.fence_prefix := token.prefix || 'r' || coalesce(r.slot, 0) || '.';
	END IF;
	UPDATE @.holdfast_request
	SET revoke_at = r.revoke_at,
		revoked_by = r.revoked_by,
		fence = r.fence,
		fence_prefix = r.fence_prefix
	WHERE (session, lane, n) = (r.session, r.lane, r.n);
	PERFORM @.holdfast_seal(r);

	SELECT * INTO s FROM @.holdfast_session WHERE id = r.session;
	IF event IS NOT NULL THEN
		PERFORM @.holdfast_log(@.holdfast_describe_revocation(event, clock_timestamp(), r, s, operator_name, at_once));
	END IF;

	IF at_once THEN
		-- The row stays, so that a keepalive can tell the holder why.
		UPDATE @.holdfast_request
		SET state = 'freed',
			slot = NULL,
			stage = NULL
		WHERE (session, lane, n) = (r.session, r.lane, r.n);
		PERFORM @.holdfast_finish(r, s);
		PERFORM @.holdfast_settle(of_lock);
	END IF;
	RETURN json_build_object('token_prefix', r.fence_prefix, 'unchanged', event IS NULL);
END
$body$;

-- Notes that a keepalive reports a session's revoked grants, and ends those whose time to stop is over. The caller
-- has just renewed the session.
CREATE OR REPLACE FUNCTION @.holdfast_enforce_revocations(s @.holdfast_session)
RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	r @.holdfast_request;
	records json[];
BEGIN
	FOR r IN
		SELECT * FROM @.holdfast_request AS own
		WHERE session = s.id
			AND @.holdfast_revocation(own, s.heard) IS NOT NULL
			AND (told IS NULL
				OR s.heard - told > s.ttl)
		ORDER BY told NULLS FIRST
		LIMIT 64 -- a late answer would cost the session its other locks, and the next keepalive continues
	LOOP
		-- The caller has locked the session's row, so waiting here could deadlock. The next keepalive tries again.
		CONTINUE WHEN NOT pg_try_advisory_xact_lock(@.holdfast_mutex(r.lock));

		IF r.told IS NOT NULL THEN
			-- The holder has had a whole TTL to stop, as if its lease had run out.
			PERFORM @.holdfast_release(r.session, r.lane, r.n, r.lock);
			CONTINUE;
		END IF;

		UPDATE @.holdfast_request
		SET told = clock_timestamp()
		WHERE (session, lane, n) = (r.session, r.lane, r.n)
		RETURNING * INTO r;
		-- A maximum hold takes effect now. An operator's revocation did so when it was made.
		IF FOUND
			AND r.revoked_by IS NULL
		THEN
			PERFORM @.holdfast_seal(r);
			records := records || @.holdfast_describe_revocation('maximum hold reached', r.revoke_at, r, s);
		END IF;
	END LOOP;

	IF records IS NOT NULL THEN
		PERFORM @.holdfast_log(VARIADIC records);
	END IF;
END
$body$;
