-- Revokes grants. The rules:
--
--  1. A revoked grant stays held, but its session's keepalives leave it out. Every client, of any
--     release, then stops the work and releases the grant.
--  2. If the holder keeps its session and never releases the grant, it ends one TTL after the first
--     such keepalive.
--  3. A revocation token takes a new number of the lock, so it is between the holder's and the successor's.
--  4. A release leaves its maximum hold behind, because locks work without these tables. Later
--     maximum holds and the session's keepalives delete it.
--
-- The deletions are dynamic statements, because a plan that was cached while the tables were small
-- would take quadratic time after a burst.

-- Revokes a held request at a time, unless it is to be revoked earlier.
CREATE OR REPLACE FUNCTION @.holdfast_job_mark(of_lock text, of_number bigint, new_due timestamptz, new_cause text, new_by text)
RETURNS void LANGUAGE plpgsql
	{{schema/plans}}
AS $body$
DECLARE
	pages bigint := pg_relation_size('@.holdfast_job_revocation') / 8192;
BEGIN
	INSERT INTO @.holdfast_job_revocation AS existing (lock, number, session, lane, n, due, cause, revoked_by)
	SELECT lock, number, session, lane, n, new_due, new_cause, new_by
	FROM @.holdfast_lock_request
	WHERE lock = of_lock
		AND state IN ('waiting', 'held')
		AND number = of_number
	ON CONFLICT (lock, number) DO UPDATE
	SET due = excluded.due,
		cause = excluded.cause,
		revoked_by = excluded.revoked_by
	WHERE excluded.due < existing.due -- a revocation is never postponed
		AND existing.fence IS NULL; -- nor does a second operator replace the first

	-- No index finds the rows to delete. A larger table is searched less often, so that a call reads
	-- a tenth of a page on average.
	IF pages > 1
		AND random() * least(pages, 1000) > 0.1
	THEN
		RETURN;
	END IF;
	EXECUTE $delete$
		DELETE FROM @.holdfast_job_revocation
		WHERE ctid = ANY (ARRAY(
			SELECT ctid FROM @.holdfast_job_revocation AS r
			-- No other call removes the revocations of ended sessions.
			WHERE NOT EXISTS (SELECT FROM @.holdfast_lock_session WHERE id = r.session)
				-- The grant has ended before its maximum hold.
				OR (r.fence IS NULL
					AND r.due > clock_timestamp()
					AND (
						SELECT state IN ('waiting', 'held') FROM @.holdfast_lock_request
						WHERE (session, lane, n) = (r.session, r.lane, r.n)) IS NOT TRUE)
			LIMIT 20000 -- more than are added between two searches
			FOR UPDATE SKIP LOCKED))
	$delete$;
END
$body$;

-- Gives a grant a maximum hold. It counts from when the grant was made, so the call can be repeated.
CREATE OR REPLACE FUNCTION @.holdfast_job_limit_hold(of_lock text, of_number bigint, max_hold_ms bigint)
RETURNS json LANGUAGE plpgsql
	{{schema/plans}}
AS $body$
BEGIN
	PERFORM @.holdfast_lock_durably();
	PERFORM @.holdfast_job_mark(lock, number, since + max_hold_ms * interval '1 ms', 'max-hold', '')
	FROM @.holdfast_lock_request
	WHERE lock = of_lock
		AND state IN ('waiting', 'held')
		AND number = of_number;
	RETURN json_build_object('state', 'recorded');
END
$body$;

-- Revokes a grant for an operator, and returns the revocation token, or null if the grant is not held.
CREATE OR REPLACE FUNCTION @.holdfast_job_revoke(of_lock text, of_number bigint, new_by text, at_once boolean)
RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	revocation @.holdfast_job_revocation;
	domain_row @.holdfast_lock_domain; -- null if the grant has ended
	slot int;
	held boolean;
	change text; -- the event for the log; null if an earlier call has done it all
	log_records json[];
BEGIN
	-- A mistyped name leaves no row.
	PERFORM @.holdfast_job_enter(name) FROM @.holdfast_lock WHERE name = of_lock;
	PERFORM @.holdfast_job_mark(of_lock, of_number, now(), 'operator', new_by);

	SELECT * INTO revocation
	FROM @.holdfast_job_revocation AS r
	WHERE lock = of_lock
		AND number = of_number
		AND (((SELECT state IN ('waiting', 'held') FROM @.holdfast_lock_request WHERE (session, lane, n) = (r.session, r.lane, r.n))
				AND (SELECT true FROM @.holdfast_lock_session WHERE id = r.session))
			-- The call can be repeated until the holder has learned of the grant's end.
			OR (fence IS NOT NULL
				AND told IS NULL));
	IF NOT FOUND THEN
		RETURN NULL;
	END IF;

	held := (
		SELECT state IN ('waiting', 'held') FROM @.holdfast_lock_request
		WHERE (session, lane, n) = (revocation.session, revocation.lane, revocation.n));
	IF held THEN
		{{schema/read_domain}}
	END IF;
	change := CASE WHEN revocation.fence IS NULL THEN 'revoked' WHEN at_once AND held THEN 'freed' END;

	-- The token is made while the grant is held, so that it is below the successor's. It is made again
	-- after a new base, because gates take the same number with another incarnation for a fork.
	IF revocation.fence IS NULL
		OR revocation.fence <= domain_row.base
	THEN
		UPDATE @.holdfast_lock SET number = domain_row.base WHERE name = of_lock AND number < domain_row.base;
		SELECT CASE WHEN state = 'waiting' THEN (incarnation::json->>'slot')::int ELSE 0 END INTO STRICT slot
		FROM @.holdfast_lock_request
		WHERE (session, lane, n) = (revocation.session, revocation.lane, revocation.n);
		-- A repeated call needs the slot after the request has gone, and no column has room for it. So the
		-- token skips numbers until its distance from the grant, modulo the highest limit, tells the slot.
		UPDATE @.holdfast_lock
		SET number = number + 1 + ((of_number + slot - number) % 1000 + 1000) % 1000
		WHERE name = of_lock
		RETURNING number INTO STRICT revocation.fence;
		UPDATE @.holdfast_job_revocation
		SET fence = revocation.fence
		WHERE lock = of_lock
			AND number = of_number;
		{{schema/seal}}
	END IF;

	IF change IS NOT NULL THEN
		log_records := ARRAY(
			SELECT json_build_object(
				'event', change,
				'time', clock_timestamp(),
				'lock', of_lock,
				'token', CASE WHEN r.state = 'waiting' THEN r.incarnation::json->>'token' ELSE of_number::text END,
				'label', s.label,
				'host', s.host,
				'since', r.since,
				'held_seconds', round(extract(epoch FROM clock_timestamp() - r.since)::numeric, 3),
				'by', new_by,
				'at_once', at_once)
			FROM @.holdfast_lock_request AS r
			JOIN @.holdfast_lock_session AS s ON s.id = r.session
			WHERE (r.session, r.lane, r.n) = (revocation.session, revocation.lane, revocation.n));
		{{schema/log}}
	END IF;

	IF at_once THEN
		PERFORM @.holdfast_run_end(of_lock, of_number, 'lost', NULL, NULL);
		PERFORM @.holdfast_lock_drop(revocation.session, revocation.lane, revocation.n);
	END IF;
	RETURN (
		SELECT json_build_object(
			'Number', revocation.fence,
			'Slot', (revocation.fence - of_number - 1) % 1000,
			'Domain', domain,
			'Incarnation', incarnation,
			'Unchanged', change IS NULL)
		FROM @.holdfast_lock_domain);
END
$body$;

-- Returns a session's revoked grants by their names, and ends those whose time to stop is over. It has
-- its owner's rights, because the holder may have none on the revocations.
CREATE OR REPLACE FUNCTION @.holdfast_job_revoked(of_session text)
RETURNS jsonb LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	revocation record;
	revoked jsonb;
	began timestamptz;
	log_records json[] := '{}';
BEGIN
	IF NOT EXISTS (SELECT FROM @.holdfast_job_revocation WHERE session = of_session) THEN
		RETURN '{}';
	END IF;

	-- Delete the maximum holds of grants that have ended.
	EXECUTE format($delete$
		DELETE FROM @.holdfast_job_revocation
		WHERE ctid = ANY (ARRAY(
			SELECT ctid FROM @.holdfast_job_revocation AS r
			WHERE r.session = %L
				AND r.fence IS NULL -- the holder has yet to learn of an operator's revocation
				AND (
					SELECT state IN ('waiting', 'held') FROM @.holdfast_lock_request
					WHERE (session, lane, n) = (r.session, r.lane, r.n)) IS NOT TRUE
				-- One that is due is the cause of its run's loss, until that loss is recorded.
				AND (r.due > clock_timestamp()
					OR (SELECT ended IS NULL FROM @.holdfast_run
						WHERE (lock, number) = (r.lock, r.number)
						LIMIT 1) IS NOT TRUE)
			LIMIT 10000
			FOR UPDATE SKIP LOCKED))
	$delete$, of_session);

	began := clock_timestamp();
	SELECT coalesce(jsonb_object_agg(concat_ws('.', lane, n), jsonb_build_object('cause', cause, 'by', revoked_by)), '{}')
	INTO revoked
	FROM @.holdfast_job_revocation
	WHERE session = of_session
		AND due <= began;

	FOR revocation IN
		SELECT r.*, s.ttl, s.label, s.host
		FROM @.holdfast_job_revocation AS r
		JOIN @.holdfast_lock_session AS s ON s.id = r.session
		WHERE r.session = of_session
			AND revoked->concat_ws('.', r.lane, r.n) IS NOT NULL
			AND (r.told IS NULL
				OR began - r.told > s.ttl)
	LOOP
		-- The caller has locked the session's row, so waiting here could deadlock. The next keepalive tries again.
		PERFORM FROM @.holdfast_lock WHERE name = revocation.lock FOR UPDATE SKIP LOCKED;
		CONTINUE WHEN NOT FOUND;

		IF revocation.told IS NULL THEN
			UPDATE @.holdfast_job_revocation
			SET told = clock_timestamp()
			WHERE lock = revocation.lock
				AND number = revocation.number;

			-- A maximum hold takes effect now. An operator's revocation was logged when it was made.
			IF revocation.cause = 'max-hold' THEN
				{{schema/seal}}
				log_records := array_append(log_records, CASE WHEN cardinality(log_records) < 10 THEN (
					SELECT json_build_object(
						'event', 'maximum hold reached',
						'time', revocation.due,
						'lock', revocation.lock,
						'token', coalesce(max(CASE WHEN state = 'waiting' THEN incarnation::json->>'token' END), revocation.number::text),
						'label', revocation.label,
						'host', revocation.host,
						'since', max(since),
						'held_seconds', round(extract(epoch FROM revocation.due - max(since))::numeric, 3))
					FROM @.holdfast_lock_request
					WHERE (session, lane, n) = (revocation.session, revocation.lane, revocation.n)
				) END);
			END IF;
		ELSE
			-- The holder has had a whole TTL to stop, as if its lease had run out.
			PERFORM @.holdfast_run_end(revocation.lock, revocation.number, 'lost', NULL, NULL);
			PERFORM @.holdfast_lock_drop(revocation.session, revocation.lane, revocation.n);
			DELETE FROM @.holdfast_job_revocation
			WHERE lock = revocation.lock
				AND number = revocation.number;
		END IF;

		-- A late answer would cost the session its other locks. The next keepalive continues.
		EXIT WHEN clock_timestamp() - began > least(revocation.ttl / 30, interval '1 s');
	END LOOP;
	IF cardinality(log_records) > 0 THEN
		{{schema/log}}
	END IF;
	RETURN revoked;
END
$body$;
