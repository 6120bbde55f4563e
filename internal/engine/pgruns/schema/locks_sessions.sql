-- Opens, renews and ends sessions. locks_tables.sql has the rules.

-- Deletes the given sessions if they have expired, and logs that. It skips a locked row, whose
-- session is being renewed or ended, because waiting for it could deadlock.
CREATE OR REPLACE FUNCTION @.holdfast_lock_reap(ids text[])
RETURNS void LANGUAGE plpgsql
	{{schema/plans}}
AS $body$
DECLARE
	log_records json[];
BEGIN
	IF cardinality(ids) = 0 THEN
		RETURN;
	END IF;

	-- The clock was set back. Without this, a dead session would last until the clock catches up.
	UPDATE @.holdfast_lock_session
	SET heard = clock_timestamp()
	WHERE id = ANY (ARRAY(
		SELECT id FROM @.holdfast_lock_session
		WHERE id = ANY (ids)
			AND heard > clock_timestamp()
		FOR UPDATE SKIP LOCKED));

	WITH deleted AS (
		DELETE FROM @.holdfast_lock_session
		WHERE id = ANY (ARRAY(
			SELECT id FROM @.holdfast_lock_session
			WHERE id = ANY (ids)
				AND clock_timestamp() - heard > ttl
			FOR UPDATE SKIP LOCKED))
		RETURNING *, (
			SELECT count(*) FROM @.holdfast_lock_request
			WHERE session = id
				AND state || '' IN ('waiting', 'held')
				AND number IS NOT NULL) AS lock_count
	), ranked AS (
		-- Holders come first, because a call may have to omit records.
		SELECT *, row_number() OVER (ORDER BY lock_count > 0 DESC, heard) AS place
		FROM deleted
		WHERE channel <> 'holdfast_placeholder' -- such a session keeps a lock for a minimum time, and is meant to expire
	)
	SELECT array_agg(CASE WHEN place <= 10 THEN json_build_object(
		'event', 'session expired',
		'time', heard + ttl,
		'label', label,
		'host', host,
		'last_renewal', heard,
		'lock_count', lock_count,
		'locks', (
			SELECT json_agg(json_build_object(
				'lock', lock,
				'token', token,
				'since', since,
				'held_seconds', round(greatest(extract(epoch FROM heard + ttl - since), 0)::numeric, 3)) ORDER BY since)
			FROM (
				SELECT lock, since, CASE WHEN state = 'held' THEN number::text ELSE incarnation::json->>'token' END AS token
				FROM @.holdfast_lock_request
				WHERE session = ranked.id
					AND state || '' IN ('waiting', 'held')
					AND number IS NOT NULL
				ORDER BY since
				LIMIT 16
			) AS oldest)
	) END ORDER BY place)
	INTO log_records
	FROM ranked;
	{{schema/log}}
END
$body$;

-- Opens a session.
CREATE OR REPLACE FUNCTION @.holdfast_lock_open(new_id text, new_ttl_ms bigint, new_channel text, new_label text, new_host text)
RETURNS json LANGUAGE plpgsql
	SET enable_nestloop = off
AS $body$
BEGIN
	PERFORM @.holdfast_lock_durably();

	-- No other call removes the rows of a dead client whose locks nobody wants. The limits keep this
	-- call short, and let it log each session that it deletes.
	PERFORM @.holdfast_lock_reap(ARRAY(
		SELECT id FROM @.holdfast_lock_session
		WHERE clock_timestamp() - heard > ttl
		LIMIT 10
		FOR UPDATE SKIP LOCKED));

	-- A nested loop could compare each request with each session. The planner would choose one if the
	-- statistics say that the tables are empty, so the function's setting forbids it. The statement is
	-- planned each time, because the tables may have grown. NOT IN is quadratic beyond work_mem.
	EXECUTE $delete$
		DELETE FROM @.holdfast_lock_request
		WHERE ctid = ANY (ARRAY(
			SELECT ctid FROM @.holdfast_lock_request AS r
			WHERE NOT EXISTS (SELECT FROM @.holdfast_lock_session AS s WHERE s.id = r.session)
			LIMIT 1000
			FOR UPDATE SKIP LOCKED))
	$delete$;

	INSERT INTO @.holdfast_lock_session (id, ttl, heard, channel, label, host)
	VALUES (new_id, new_ttl_ms * interval '1 ms', clock_timestamp(), new_channel, new_label, new_host);
	RETURN json_build_object('state', 'open');
END
$body$;

-- Renews a session and lists its grants. The client must stop using a grant that is not listed.
-- Clients look for holdfast_job in this body, to tell that it leaves out revoked grants.
CREATE OR REPLACE FUNCTION @.holdfast_lock_keepalive(of_session text)
RETURNS json LANGUAGE plpgsql
	{{schema/plans}}
AS $body$
DECLARE
	revoked jsonb := '{}';
BEGIN
	PERFORM @.holdfast_lock_durably();

	-- A late renewal counts: while the session's row exists, none of its locks has been passed on.
	UPDATE @.holdfast_lock_session SET heard = clock_timestamp() WHERE id = of_session;
	IF NOT FOUND THEN
		RETURN json_build_object('state', 'lost');
	END IF;

	-- The tables of jobs are optional, and this lookup is much cheaper than catching the error.
	IF to_regproc('@.holdfast_job_revoked') IS NOT NULL THEN
		BEGIN
			revoked := @.holdfast_job_revoked(of_session);
		EXCEPTION WHEN syntax_error_or_access_rule_violation THEN
			NULL; -- a missing object, as during a restore, must not cost every holder its lease
		END;
	END IF;

	RETURN json_build_object(
		'state', 'open',
		'revoked', revoked,
		'held', (
			SELECT json_agg(json_build_object(
				'grant', concat_ws('.', holder.lane, holder.n),
				-- Waiters come after all permits and readers, so the last row tells whether there are any.
				'contended', (
					SELECT number IS NULL FROM @.holdfast_lock_request
					WHERE lock = holder.lock
						AND state = 'waiting'
					ORDER BY place DESC
					LIMIT 1) IS TRUE))
			FROM @.holdfast_lock_request AS holder
			WHERE holder.session = of_session
				AND holder.state || '' IN ('waiting', 'held')
				AND holder.number IS NOT NULL
				-- Leaving a grant out stops its work in the clients of every release.
				AND revoked->concat_ws('.', holder.lane, holder.n) IS NULL));
END
$body$;

-- Ends a session, and passes its locks to their waiters.
CREATE OR REPLACE FUNCTION @.holdfast_lock_end(of_session text)
RETURNS json LANGUAGE plpgsql
	{{schema/plans}}
AS $body$
DECLARE
	lock_names text[];
	lock_name text;
BEGIN
	PERFORM @.holdfast_lock_durably();

	lock_names := ARRAY(
		SELECT name FROM @.holdfast_lock
		WHERE name = ANY (ARRAY(
			SELECT lock FROM @.holdfast_lock_request
			WHERE session = of_session
				AND state || '' IN ('waiting', 'held')))
		ORDER BY name -- or two sessions that end together could deadlock
		FOR UPDATE);

	-- A client that returns from a pause may be the first to meet its own expired session.
	PERFORM @.holdfast_lock_reap(ARRAY(
		SELECT id FROM @.holdfast_lock_session
		WHERE id = of_session
			AND heard + ttl < clock_timestamp()));
	DELETE FROM @.holdfast_lock_session WHERE id = of_session;
	-- A request that has arrived meanwhile stays, because its lock's row is not locked. The next call
	-- for that lock removes it.
	DELETE FROM @.holdfast_lock_request
	WHERE session = of_session
		AND (lock IN (SELECT unnest(lock_names)) -- this is hashed, while = ANY would search the array for each row
			OR state IN ('refused', 'over'));

	-- Most locks have no queue, and this test is much cheaper than the call.
	FOR lock_name IN
		SELECT name FROM unnest(lock_names) AS name
		WHERE (
			SELECT true FROM @.holdfast_lock_request
			WHERE lock = name
				AND state IN ('waiting', 'held')
			LIMIT 1) -- EXISTS could become a join, which reads the requests of all locks
	LOOP
		PERFORM @.holdfast_lock_advance(lock_name, '');
	END LOOP;
	RETURN json_build_object('state', 'over');
END
$body$;
