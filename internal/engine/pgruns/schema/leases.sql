-- Decides when a session has expired, and removes what an ended session has left.

-- Reports whether a session is plainly alive. Any other is passed to holdfast_expire, which decides.
CREATE OR REPLACE FUNCTION @.holdfast_is_fresh(s @.holdfast_session)
RETURNS boolean LANGUAGE sql AS $body$
	SELECT (s.ended IS NULL AND clock_timestamp() BETWEEN s.heard AND s.heard + s.ttl) IS TRUE
$body$;

-- Describes an expired session for the log.
CREATE OR REPLACE FUNCTION @.holdfast_describe_expiry(s @.holdfast_session)
RETURNS json LANGUAGE sql AS $body$
	WITH grants AS (SELECT * FROM @.holdfast_request WHERE session = s.id AND state NOT IN ('waiting', 'freed'))
	SELECT json_build_object(
		'event', 'session expired',
		'time', s.ended,
		'label', s.label,
		'host', s.host,
		'last_renewal', s.heard,
		'lock_count', (SELECT count(*) FROM grants),
		'locks', json_agg(json_build_object(
			'lock', lock,
			'token', token::text,
			'since', since,
			'held_seconds', @.holdfast_seconds(s.ended - since)) ORDER BY since))
	FROM (SELECT * FROM grants ORDER BY since LIMIT 16) AS oldest
$body$;

-- Ends those of the sessions that have expired, and logs that. It skips a locked row, whose session is being
-- renewed or ended, because waiting for it could deadlock.
CREATE OR REPLACE FUNCTION @.holdfast_expire(ids text[])
RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	records json[];
BEGIN
	-- The clock was set back. Without this, a dead session would last until the clock catches up.
	UPDATE @.holdfast_session
	SET heard = clock_timestamp()
	WHERE id = ANY (ARRAY(
		SELECT id FROM @.holdfast_session
		WHERE id = ANY (ids)
			AND heard > clock_timestamp()
		FOR UPDATE SKIP LOCKED));

	WITH expired AS (
		UPDATE @.holdfast_session AS s
		SET ended = heard + ttl,
			end_cause = 'expired'
		WHERE id = ANY (ARRAY(
			SELECT id FROM @.holdfast_session
			WHERE id = ANY (ids)
				AND ended IS NULL
				AND heard + ttl < clock_timestamp()
			FOR UPDATE SKIP LOCKED))
		RETURNING s
	), ranked AS (
		-- Holders come first, because the log may omit records.
		SELECT s, row_number() OVER (ORDER BY own.has_grant DESC NULLS LAST, (s).heard) AS place
		FROM expired, LATERAL (
			SELECT bool_or(number IS NOT NULL) AS has_grant, bool_and(kind = 'minimum') AS is_minimum
			FROM @.holdfast_request
			WHERE session = (s).id) AS own
		WHERE own.is_minimum IS NOT TRUE -- that is meant to expire
	)
	SELECT array_agg(CASE WHEN place <= 10 THEN @.holdfast_describe_expiry(s) END ORDER BY place)
	INTO records
	FROM ranked;
	PERFORM @.holdfast_log(VARIADIC records);
END
$body$;

-- Reports whether a session is alive, after ending it if it has expired.
CREATE OR REPLACE FUNCTION @.holdfast_is_alive(of_session text)
RETURNS boolean LANGUAGE plpgsql AS $body$
BEGIN
	IF (SELECT @.holdfast_is_fresh(s) FROM @.holdfast_session AS s WHERE id = of_session) THEN
		RETURN true;
	END IF;
	PERFORM @.holdfast_expire(ARRAY[of_session]);
	RETURN (SELECT ended IS NULL FROM @.holdfast_session WHERE id = of_session) IS TRUE;
END
$body$;

-- Removes a lock's requests whose sessions have ended, and reports whether there were any. The caller has the mutex.
CREATE OR REPLACE FUNCTION @.holdfast_purge(of_lock text)
RETURNS boolean LANGUAGE plpgsql AS $body$
DECLARE
	gone record;
BEGIN
	PERFORM @.holdfast_expire(ARRAY(SELECT DISTINCT session FROM @.holdfast_request WHERE lock = of_lock));

	-- Only a session that is marked as ended loses its requests. An expired one may be renewing right now.
	FOR gone IN
		DELETE FROM @.holdfast_request AS r
		WHERE lock = of_lock
			AND (SELECT ended IS NULL FROM @.holdfast_session WHERE id = r.session) IS NOT TRUE
		RETURNING r, (SELECT s FROM @.holdfast_session AS s WHERE id = r.session) AS s
	LOOP
		PERFORM @.holdfast_finish(gone.r, gone.s);
	END LOOP;
	RETURN FOUND;
END
$body$;

-- Removes what an ended session has left. The server has room for only so many mutexes, so this passes on at most
-- most_locks locks, and only if it may wait for their mutexes or finds them free.
CREATE OR REPLACE FUNCTION @.holdfast_sweep(of_session text, most_locks int, may_wait boolean)
RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	s @.holdfast_session := (SELECT own FROM @.holdfast_session AS own WHERE id = of_session);
	lock_name text;
	taken text[] := '{}';
	busy text[] := '{}';
	gone @.holdfast_request;
	recorded int := 0;
BEGIN
	-- All mutexes come first, because a grant may wait for a call that raises the base, and needs one of them.
	FOR lock_name IN
		SELECT DISTINCT lock FROM (
			SELECT lock FROM @.holdfast_request AS own
			WHERE session = of_session
			ORDER BY (SELECT true FROM @.holdfast_request WHERE lock = own.lock AND state = 'waiting' LIMIT 1),
				stage IS NULL
			LIMIT most_locks) AS urgent
		ORDER BY lock
	LOOP
		IF may_wait THEN
			PERFORM pg_advisory_xact_lock(@.holdfast_mutex(lock_name));
		END IF;
		IF pg_try_advisory_xact_lock(@.holdfast_mutex(lock_name)) THEN
			taken := taken || lock_name;
		ELSE
			busy := busy || lock_name; -- its requests stay, so that whoever removes them also passes the lock on
		END IF;
	END LOOP;
	FOREACH lock_name IN ARRAY taken LOOP
		PERFORM @.holdfast_purge(lock_name);
		PERFORM @.holdfast_settle(lock_name);
	END LOOP;

	-- The other requests need no mutex, unless they have a run. Their locks' waiters find out at their next poll.
	FOR gone IN
		DELETE FROM @.holdfast_request
		WHERE ctid = ANY (ARRAY(
			SELECT ctid FROM @.holdfast_request
			WHERE session = of_session
				AND stage IS NULL
				AND lock <> ALL (busy)
			LIMIT CASE WHEN may_wait THEN NULL ELSE 1000 END
			FOR UPDATE SKIP LOCKED))
		RETURNING *
	LOOP
		PERFORM @.holdfast_finish(gone, s);
		recorded := recorded + 1;
		EXIT WHEN recorded = 1000; -- all are deleted already, and the history omits the rest
	END LOOP;

	DELETE FROM @.holdfast_lane
	WHERE ctid = ANY (ARRAY(SELECT ctid FROM @.holdfast_lane WHERE session = of_session FOR UPDATE SKIP LOCKED));
	DELETE FROM @.holdfast_session
	WHERE ctid = ANY (ARRAY(
		SELECT ctid FROM @.holdfast_session
		WHERE id = of_session
			AND NOT EXISTS (SELECT FROM @.holdfast_request WHERE session = of_session)
		FOR UPDATE SKIP LOCKED));
END
$body$;
