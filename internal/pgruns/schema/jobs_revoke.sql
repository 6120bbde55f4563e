-- Revokes grants. The rules:
--
--  1. A revoked grant stays held, but its session's keepalives leave it out. Every client, of any
--     release, then stops the work and releases the grant.
--  2. If the holder keeps its session and never releases the grant, it ends one TTL after the first
--     such keepalive.
--  3. A revocation token takes the lock's next number, so it is between the holder's and the successor's.

-- Revokes a held request at a time, unless it is to be revoked earlier.
CREATE FUNCTION @.holdfast_job_mark(of_lock text, of_number bigint, new_due timestamptz, new_cause text, new_by text) RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	INSERT INTO @.holdfast_job_revocation AS v (lock, number, session, lane, n, due, cause, revoked_by)
	SELECT lock, number, session, lane, n, new_due, new_cause, new_by FROM @.holdfast_lock_request WHERE lock = of_lock AND state = 'held' AND number = of_number
	ON CONFLICT (lock, number) DO UPDATE SET due = excluded.due, cause = excluded.cause, revoked_by = excluded.revoked_by WHERE excluded.due < v.due;
	DELETE FROM @.holdfast_job_revocation WHERE ctid = ANY (ARRAY(SELECT ctid FROM @.holdfast_job_revocation AS v
		WHERE NOT EXISTS (SELECT FROM @.holdfast_lock_session WHERE id = v.session) LIMIT 100 FOR UPDATE SKIP LOCKED));
END
$body$;

-- Gives a grant a maximum hold, counted from when it was made.
CREATE FUNCTION @.holdfast_job_limit_hold(of_lock text, of_number bigint, max_hold_ms bigint) RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	PERFORM @.holdfast_lock_durably();
	PERFORM @.holdfast_job_mark(lock, number, since + max_hold_ms * interval '1 ms', 'max-hold', '')
	FROM @.holdfast_lock_request WHERE lock = of_lock AND state = 'held' AND number = of_number;
	RETURN json_build_object('state', 'recorded');
END
$body$;

-- Revokes a grant for an operator, and returns the revocation token, or null if the grant is not held.
CREATE FUNCTION @.holdfast_job_revoke(of_lock text, of_number bigint, new_by text, at_once boolean) RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	v @.holdfast_job_revocation;
BEGIN
	PERFORM @.holdfast_job_enter(name) FROM @.holdfast_lock WHERE name = of_lock;
	PERFORM @.holdfast_job_mark(of_lock, of_number, now(), 'operator', new_by);
	-- The call can be repeated until the holder has learned of the grant's end.
	SELECT * INTO v FROM @.holdfast_job_revocation WHERE lock = of_lock AND number = of_number
	AND (@.holdfast_run_held(lock, number, false) OR fence IS NOT NULL AND told IS NULL);
	IF NOT FOUND THEN
		RETURN NULL;
	END IF;
	IF v.fence IS NULL THEN
		UPDATE @.holdfast_lock SET number = number + 1 WHERE name = of_lock RETURNING number INTO STRICT v.fence;
		UPDATE @.holdfast_job_revocation SET fence = v.fence WHERE lock = of_lock AND number = of_number;
	END IF;
	IF at_once THEN
		PERFORM @.holdfast_run_end(of_lock, of_number, 'lost', NULL, NULL);
		PERFORM @.holdfast_lock_drop(v.session, v.lane, v.n);
	END IF;
	RETURN (SELECT json_build_object('Number', v.fence, 'Domain', domain, 'Incarnation', incarnation) FROM @.holdfast_lock_domain);
END
$body$;

-- Returns a session's revoked grants by their names, and ends those whose time to stop is over. It has
-- its owner's rights, because the holder may have none on the revocations.
CREATE FUNCTION @.holdfast_job_revoked(of_session text) RETURNS jsonb LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	v record;
	revoked jsonb := '{}';
BEGIN
	FOR v IN SELECT r.*, s.ttl FROM @.holdfast_job_revocation AS r JOIN @.holdfast_lock_session AS s ON s.id = r.session
	WHERE r.session = of_session AND r.due <= clock_timestamp() LOOP
		revoked := revoked || jsonb_build_object(concat_ws('.', v.lane, v.n), jsonb_build_object('cause', v.cause, 'by', v.revoked_by));
		-- The caller has locked the session's row, so waiting here could deadlock. The next keepalive tries again.
		PERFORM FROM @.holdfast_lock WHERE name = v.lock FOR UPDATE SKIP LOCKED;
		CONTINUE WHEN NOT FOUND;
		IF v.told IS NULL THEN
			UPDATE @.holdfast_job_revocation SET told = clock_timestamp() WHERE lock = v.lock AND number = v.number;
		ELSIF clock_timestamp() - v.told > v.ttl THEN
			PERFORM @.holdfast_run_end(v.lock, v.number, 'lost', NULL, NULL);
			PERFORM @.holdfast_lock_drop(v.session, v.lane, v.n);
			DELETE FROM @.holdfast_job_revocation WHERE lock = v.lock AND number = v.number;
		END IF;
	END LOOP;
	RETURN revoked;
END
$body$;

-- Replaces the function of locks.sql, so that it leaves out revoked grants.
CREATE OR REPLACE FUNCTION @.holdfast_lock_keepalive(of_session text) RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	revoked jsonb := '{}';
BEGIN
	PERFORM @.holdfast_lock_durably();
	UPDATE @.holdfast_lock_session SET heard = clock_timestamp() WHERE id = of_session;
	IF NOT FOUND THEN
		RETURN json_build_object('state', 'lost');
	END IF;
	BEGIN
		revoked := @.holdfast_job_revoked(of_session);
	EXCEPTION WHEN syntax_error_or_access_rule_violation THEN
		NULL; -- a missing object, as during a restore, must not cost every holder its lease
	END;
	RETURN json_build_object('state', 'open', 'revoked', revoked, 'held', (SELECT json_agg(json_build_object('grant', concat_ws('.', h.lane, h.n),
		'contended', EXISTS (SELECT FROM @.holdfast_lock_request AS w WHERE w.lock = h.lock AND w.state = 'waiting')))
		FROM @.holdfast_lock_request AS h WHERE h.session = of_session AND h.state = 'held' AND revoked->concat_ws('.', h.lane, h.n) IS NULL));
END
$body$;
