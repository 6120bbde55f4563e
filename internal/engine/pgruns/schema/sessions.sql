-- Opens, renews and ends sessions.

-- Opens a session. protocol is the revision that the client needs. The state is 'unusable' if the client must
-- run the installer first.
CREATE OR REPLACE FUNCTION @.holdfast_open(
	protocol int, new_id text, ttl_ms bigint, new_channel text, new_label text, new_host text)
RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	doubtful text[];
	dead text;
BEGIN
	IF NOT @.holdfast_is_usable(protocol) THEN
		RETURN json_build_object('state', 'unusable');
	END IF;
	PERFORM @.holdfast_begin();

	-- No other call removes the rows of a dead client whose locks nobody wants. The limit keeps this call short,
	-- and lets it log each session. A request that raced with its session's end can outlast that session's row.
	doubtful := ARRAY(
		SELECT id FROM (
			SELECT id FROM @.holdfast_session
			UNION SELECT session FROM @.holdfast_lane
			UNION SELECT session FROM @.holdfast_request
			EXCEPT SELECT id FROM @.holdfast_session AS s WHERE @.holdfast_is_fresh(s)) AS ids
		ORDER BY random()
		LIMIT 10);
	FOREACH dead IN ARRAY doubtful LOOP
		IF NOT @.holdfast_is_alive(dead) THEN
			PERFORM @.holdfast_sweep(dead, most_locks => 6, may_wait => false);
		END IF;
	END LOOP;

	INSERT INTO @.holdfast_session (id, ttl, heard, channel, label, host)
	VALUES (new_id, ttl_ms * interval '1 ms', clock_timestamp(), new_channel, new_label, new_host)
	ON CONFLICT DO NOTHING; -- the call is repeated
	RETURN json_build_object('state', 'open');
END
$body$;

-- Renews a session. The answer lists its grants as held or as revoked. The client stops using any that is not
-- held, and releases those that it does not know.
CREATE OR REPLACE FUNCTION @.holdfast_keepalive(of_session text)
RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	s @.holdfast_session;
BEGIN
	PERFORM @.holdfast_begin();

	-- A late renewal counts: until the session is marked as ended, none of its locks has been passed on.
	UPDATE @.holdfast_session
	SET heard = clock_timestamp()
	WHERE id = of_session
		AND ended IS NULL
	RETURNING * INTO s;
	IF NOT FOUND THEN
		RETURN json_build_object('state', 'lost');
	END IF;

	PERFORM @.holdfast_enforce_revocations(s);

	RETURN (
		SELECT json_build_object(
			'state', 'open',
			'held', json_agg(json_build_object(
				'grant', name,
				'contended', (
					SELECT true FROM @.holdfast_request
					WHERE lock = own.lock
						AND state = 'waiting'
					LIMIT 1) IS TRUE)) FILTER (WHERE cause IS NULL),
			'revoked', coalesce(json_object_agg(name, json_build_object(
				'cause', cause,
				'by', coalesce(revoked_by, ''))) FILTER (WHERE cause IS NOT NULL), '{}'))
		FROM @.holdfast_request AS own,
			concat_ws('.', lane, n) AS name,
			@.holdfast_revocation(own, s.heard) AS cause
		WHERE session = of_session
			AND state <> 'waiting');
END
$body$;

-- Ends a session, and passes its locks to their waiters.
CREATE OR REPLACE FUNCTION @.holdfast_end(of_session text)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	PERFORM @.holdfast_begin();

	-- A client that returns from a pause may be the first to meet its own expired session.
	PERFORM @.holdfast_is_alive(of_session);
	UPDATE @.holdfast_session
	SET ended = clock_timestamp(),
		end_cause = 'ended'
	WHERE id = of_session
		AND ended IS NULL;

	PERFORM @.holdfast_sweep(of_session, most_locks => 64, may_wait => true);
	RETURN json_build_object('state', 'over');
END
$body$;
