-- The locks of the PostgreSQL engine. @ stands for the schema.
--
-- The rules:
--
--  1. A session is alive while its row exists. Any call may delete a session that has not been
--     renewed within its TTL. The requests of a deleted session no longer count.
--  2. A call locks the lock's row in holdfast_lock before it grants or ends a request, and before
--     it locks any other row. Only the end of a session locks several, in the order of their names.
--     Rows of other sessions are skipped if they are locked. Together, this prevents deadlocks.
--  3. Token numbers never decrease. Each is higher than the last one of its lock, and than the base.
--     A failover or a restore may lose the last numbers, so a new base is computed from the time
--     whenever the cluster, its timeline or the identity of the tables has changed.
--  4. The clock may be set back. A renewal that lies in the future is moved to the present, so
--     that a dead session still ends within one more TTL.
--  5. A request is named by its session, a lane and a number n that increases on that lane.
--     Repeating a call with the same name is safe.
CREATE TABLE @.holdfast_lock_domain (
	version int NOT NULL,
	domain text NOT NULL, -- random; chosen when the tables are created
	incarnation text NOT NULL, -- random; changes with the base
	base bigint NOT NULL, -- all numbers are above it
	home text NOT NULL -- holdfast_lock_home() when the base was computed
);
CREATE TABLE @.holdfast_lock (
	name text COLLATE "C" NOT NULL,
	number bigint NOT NULL -- of the last grant; never delete a row
);
CREATE TABLE @.holdfast_lock_session (
	id text COLLATE "C" NOT NULL,
	ttl interval NOT NULL,
	heard timestamptz NOT NULL, -- the last renewal
	channel text NOT NULL, -- where its client listens
	label text NOT NULL,
	host text NOT NULL
) WITH (fillfactor = 50);
CREATE TABLE @.holdfast_lock_request (
	session text COLLATE "C" NOT NULL,
	lane bigint NOT NULL,
	n bigint NOT NULL,
	state text NOT NULL CHECK (state IN ('waiting', 'held', 'refused', 'over')),
	lock text COLLATE "C", -- null: cancelled before it was seen
	place bigint NOT NULL, -- in the queue
	number bigint,
	incarnation text,
	since timestamptz
);
ALTER TABLE @.holdfast_lock_request ALTER place ADD GENERATED ALWAYS AS IDENTITY;
ALTER TABLE @.holdfast_lock_domain ADD PRIMARY KEY (version);
ALTER TABLE @.holdfast_lock ADD PRIMARY KEY (name);
ALTER TABLE @.holdfast_lock_session ADD PRIMARY KEY (id);
ALTER TABLE @.holdfast_lock_request ADD PRIMARY KEY (session, lane, n);
CREATE UNIQUE INDEX holdfast_lock_holder ON @.holdfast_lock_request (lock) WHERE state = 'held';
CREATE INDEX holdfast_lock_queue ON @.holdfast_lock_request (lock, place) WHERE state IN ('waiting', 'held');

-- Identifies the cluster, its timeline and this copy of the tables.
CREATE FUNCTION @.holdfast_lock_home() RETURNS text LANGUAGE plpgsql AS $body$
BEGIN
	RETURN concat_ws('.', (SELECT system_identifier FROM pg_control_system()), left(pg_walfile_name(pg_current_wal_lsn()), 8), '@.holdfast_lock_domain'::regclass::oid);
END
$body$;

-- Makes the commit durable, because the client acts on the result.
CREATE FUNCTION @.holdfast_lock_durably() RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	IF current_setting('synchronous_commit') IN ('off', 'local') THEN
		PERFORM set_config('synchronous_commit', 'on', true);
	END IF;
END
$body$;

-- Deletes the given sessions if they have expired.
CREATE FUNCTION @.holdfast_lock_reap(ids text[]) RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	WITH early AS (SELECT id FROM @.holdfast_lock_session WHERE id = ANY (ids) AND heard > clock_timestamp() FOR UPDATE SKIP LOCKED)
	UPDATE @.holdfast_lock_session AS s SET heard = clock_timestamp() FROM early WHERE s.id = early.id;
	WITH late AS (SELECT id FROM @.holdfast_lock_session WHERE id = ANY (ids) AND clock_timestamp() - heard > ttl FOR UPDATE SKIP LOCKED)
	DELETE FROM @.holdfast_lock_session AS s USING late WHERE s.id = late.id;
END
$body$;

-- Grants a free lock to its first waiter. The caller has locked the lock's row. The waiter is notified
-- unless it is the caller, because PostgreSQL commits notifying transactions one at a time.
CREATE FUNCTION @.holdfast_lock_advance(of_lock text, asking text) RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	d @.holdfast_lock_domain;
	head record;
	ms bigint;
	top bigint;
BEGIN
	IF EXISTS (SELECT FROM @.holdfast_lock_request AS r LEFT JOIN @.holdfast_lock_session AS s ON s.id = r.session WHERE r.lock = of_lock AND r.state IN ('waiting', 'held')
	AND coalesce(clock_timestamp() - s.heard NOT BETWEEN interval '0' AND s.ttl, true)) THEN
		PERFORM @.holdfast_lock_reap(ARRAY(SELECT session FROM @.holdfast_lock_request WHERE lock = of_lock AND state IN ('waiting', 'held')));
		DELETE FROM @.holdfast_lock_request AS r WHERE r.lock = of_lock AND r.state IN ('waiting', 'held')
		AND NOT EXISTS (SELECT FROM @.holdfast_lock_session AS s WHERE s.id = r.session);
	END IF;
	IF EXISTS (SELECT FROM @.holdfast_lock_request WHERE lock = of_lock AND state = 'held') THEN
		RETURN;
	END IF;
	SELECT r.session, r.lane, r.n, s.channel INTO head FROM @.holdfast_lock_request AS r JOIN @.holdfast_lock_session AS s ON s.id = r.session
	WHERE r.lock = of_lock AND r.state = 'waiting' ORDER BY r.place LIMIT 1;
	IF NOT FOUND THEN
		RETURN;
	END IF;
	SELECT * INTO STRICT d FROM @.holdfast_lock_domain;
	IF d.home <> @.holdfast_lock_home() THEN
		-- Days since 2025-01-01 above 48 bits, and milliseconds of the day above 21, in which no database grants 2 million locks.
		ms := floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint - 1735689600000;
		top := (ms / 86400000 << 48) + (ms % 86400000 << 21);
		UPDATE @.holdfast_lock_domain SET base = CASE WHEN top > base THEN top ELSE base + (1::bigint << 48) END, home = @.holdfast_lock_home(),
			incarnation = left(replace(gen_random_uuid()::text, '-', ''), 16)
		WHERE home <> @.holdfast_lock_home(); -- somebody else may be doing it
		SELECT * INTO STRICT d FROM @.holdfast_lock_domain;
	END IF;
	UPDATE @.holdfast_lock SET number = greatest(number, d.base) + 1 WHERE name = of_lock RETURNING number INTO STRICT top;
	UPDATE @.holdfast_lock_request SET state = 'held', number = top, incarnation = d.incarnation, since = clock_timestamp()
	WHERE session = head.session AND lane = head.lane AND n = head.n;
	IF concat_ws('.', head.session, head.lane, head.n) <> asking THEN
		PERFORM pg_notify(head.channel, concat_ws('.', head.session, head.lane, head.n));
	END IF;
END
$body$;

-- Returns the state of a request, and the holder of its lock.
CREATE FUNCTION @.holdfast_lock_answer(of_session text, of_lane bigint, of_n bigint, of_lock text) RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (SELECT json_build_object('state', r.state, 'lock', r.lock, 'number', r.number, 'incarnation', r.incarnation, 'domain', (SELECT domain FROM @.holdfast_lock_domain),
		'holder', (SELECT json_build_object('session', h.session, 'label', s.label, 'host', s.host, 'number', h.number, 'incarnation', h.incarnation,
			'held_ms', greatest(0, extract(epoch FROM clock_timestamp() - h.since) * 1000)::bigint)
			FROM @.holdfast_lock_request AS h JOIN @.holdfast_lock_session AS s ON s.id = h.session WHERE h.lock = of_lock AND h.state = 'held'),
		'waiters', (SELECT count(*) FROM @.holdfast_lock_request AS w WHERE w.lock = of_lock AND w.state = 'waiting'))
	FROM @.holdfast_lock_request AS r WHERE r.session = of_session AND r.lane = of_lane AND r.n = of_n);
END
$body$;

-- Opens a session.
CREATE FUNCTION @.holdfast_lock_open(new_id text, new_ttl_ms bigint, new_channel text, new_label text, new_host text) RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	PERFORM @.holdfast_lock_durably();
	-- No other call removes the rows of a dead client whose locks nobody wants.
	PERFORM @.holdfast_lock_reap(ARRAY(SELECT id FROM @.holdfast_lock_session WHERE clock_timestamp() - heard > ttl LIMIT 100));
	WITH void AS (SELECT session, lane, n FROM @.holdfast_lock_request AS r
		WHERE NOT EXISTS (SELECT FROM @.holdfast_lock_session AS s WHERE s.id = r.session) LIMIT 1000 FOR UPDATE SKIP LOCKED)
	DELETE FROM @.holdfast_lock_request AS r USING void WHERE r.session = void.session AND r.lane = void.lane AND r.n = void.n;
	INSERT INTO @.holdfast_lock_session VALUES (new_id, new_ttl_ms * interval '1 ms', clock_timestamp(), new_channel, new_label, new_host);
	RETURN json_build_object('state', 'open');
END
$body$;

-- Renews a session and lists its grants. The client must stop using a grant that is not listed.
CREATE FUNCTION @.holdfast_lock_keepalive(of_session text) RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	PERFORM @.holdfast_lock_durably();
	UPDATE @.holdfast_lock_session SET heard = clock_timestamp() WHERE id = of_session;
	IF NOT FOUND THEN
		RETURN json_build_object('state', 'lost');
	END IF;
	RETURN json_build_object('state', 'open', 'held', (SELECT json_agg(json_build_object('grant', concat_ws('.', h.lane, h.n),
		'contended', EXISTS (SELECT FROM @.holdfast_lock_request AS w WHERE w.lock = h.lock AND w.state = 'waiting')))
		FROM @.holdfast_lock_request AS h WHERE h.session = of_session AND h.state = 'held'));
END
$body$;

-- Queues a request, or checks it again. The client repeats the call while the state is 'waiting'.
CREATE FUNCTION @.holdfast_lock_acquire(of_session text, of_lane bigint, of_n bigint, of_lock text, only_try boolean) RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	known text;
	quiet boolean;
BEGIN
	SELECT state INTO known FROM @.holdfast_lock_request WHERE session = of_session AND lane = of_lane AND n = of_n;
	-- Most checks write nothing. One that reports a grant must write, so that its commit waits for the standbys.
	IF known <> 'held' THEN
		SELECT bool_or(r.state = 'held') AND bool_and(coalesce(clock_timestamp() - s.heard BETWEEN interval '0' AND s.ttl, false)) INTO quiet
		FROM @.holdfast_lock_request AS r LEFT JOIN @.holdfast_lock_session AS s ON s.id = r.session WHERE r.lock = of_lock AND r.state IN ('waiting', 'held');
		IF quiet THEN
			RETURN @.holdfast_lock_answer(of_session, of_lane, of_n, of_lock);
		END IF;
	END IF;
	PERFORM @.holdfast_lock_durably();
	INSERT INTO @.holdfast_lock VALUES (of_lock, 0) ON CONFLICT DO NOTHING;
	PERFORM FROM @.holdfast_lock WHERE name = of_lock FOR UPDATE;
	IF known IS NULL THEN
		IF EXISTS (SELECT FROM @.holdfast_lock_request WHERE session = of_session AND lane = of_lane AND n > of_n) THEN
			RETURN json_build_object('state', 'settled');
		END IF;
		DELETE FROM @.holdfast_lock_request WHERE session = of_session AND lane = of_lane AND n < of_n AND state IN ('refused', 'over');
		INSERT INTO @.holdfast_lock_request (session, lane, n, lock, state) VALUES (of_session, of_lane, of_n, of_lock, 'waiting')
		ON CONFLICT DO NOTHING; -- a cancel came first
		-- The cancel's mark may have been removed by a later request on the lane, which was not seen above.
		IF FOUND AND EXISTS (SELECT FROM @.holdfast_lock_request WHERE session = of_session AND lane = of_lane AND n > of_n) THEN
			DELETE FROM @.holdfast_lock_request WHERE session = of_session AND lane = of_lane AND n = of_n;
			RETURN json_build_object('state', 'settled');
		END IF;
	END IF;
	PERFORM @.holdfast_lock_advance(of_lock, concat_ws('.', of_session, of_lane, of_n));
	IF NOT EXISTS (SELECT FROM @.holdfast_lock_session WHERE id = of_session) THEN
		RETURN json_build_object('state', 'lost');
	END IF;
	IF only_try THEN
		UPDATE @.holdfast_lock_request SET state = 'refused' WHERE session = of_session AND lane = of_lane AND n = of_n AND state = 'waiting';
	END IF;
	RETURN @.holdfast_lock_answer(of_session, of_lane, of_n, of_lock);
END
$body$;

-- Cancels a request or releases its grant. A request that arrives later is refused.
CREATE FUNCTION @.holdfast_lock_drop(of_session text, of_lane bigint, of_n bigint) RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	of_lock text;
BEGIN
	PERFORM @.holdfast_lock_durably();
	LOOP
		SELECT lock INTO of_lock FROM @.holdfast_lock_request WHERE session = of_session AND lane = of_lane AND n = of_n;
		EXIT WHEN FOUND;
		INSERT INTO @.holdfast_lock_request (session, lane, n, state) SELECT id, of_lane, of_n, 'over' FROM @.holdfast_lock_session WHERE id = of_session ON CONFLICT DO NOTHING;
		IF FOUND OR NOT EXISTS (SELECT FROM @.holdfast_lock_session WHERE id = of_session) THEN
			RETURN json_build_object('state', 'over');
		END IF;
	END LOOP;
	PERFORM FROM @.holdfast_lock WHERE name = of_lock FOR UPDATE;
	UPDATE @.holdfast_lock_request SET state = 'over' WHERE session = of_session AND lane = of_lane AND n = of_n AND state <> 'over';
	PERFORM @.holdfast_lock_advance(of_lock, '');
	RETURN json_build_object('state', 'over');
END
$body$;

-- Ends a session, and passes its locks to their waiters.
CREATE FUNCTION @.holdfast_lock_end(of_session text) RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	names text[];
	one text;
BEGIN
	PERFORM @.holdfast_lock_durably();
	names := ARRAY(SELECT name FROM @.holdfast_lock WHERE name IN (SELECT lock FROM @.holdfast_lock_request WHERE session = of_session AND state IN ('waiting', 'held')) ORDER BY name FOR UPDATE);
	DELETE FROM @.holdfast_lock_session WHERE id = of_session;
	DELETE FROM @.holdfast_lock_request WHERE session = of_session AND (lock = ANY (names) OR state IN ('refused', 'over'));
	FOREACH one IN ARRAY names LOOP
		PERFORM @.holdfast_lock_advance(one, '');
	END LOOP;
	RETURN json_build_object('state', 'over');
END
$body$;
