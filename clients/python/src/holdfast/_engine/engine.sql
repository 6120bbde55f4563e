-- Generated from internal/pgruns by make generate. Do not edit.
--
-- Each query takes a JSON array of calls, makes them in that order, and selects an answer for each.
-- The installations take and select nothing.

-- query: parts
SELECT json_build_object('answers', json_agg(json_build_object(
	'locks', (-- Counts the relations and functions of schema 'holdfast' whose names begin with 'holdfast_lock'. It reads the catalogue
-- itself, because a lookup by name may use a cache from before another client's commit.
SELECT count(*) FROM (SELECT relname, relnamespace FROM pg_class UNION ALL SELECT proname, pronamespace FROM pg_proc) AS o
WHERE relname >= 'holdfast_lock'::text::name AND relname < ('holdfast_lock'::text || '~')::name AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = 'holdfast'::text)) >= 21,
	'runs', (-- Counts the relations and functions of schema 'holdfast' whose names begin with 'holdfast_run'. It reads the catalogue
-- itself, because a lookup by name may use a cache from before another client's commit.
SELECT count(*) FROM (SELECT relname, relnamespace FROM pg_class UNION ALL SELECT proname, pronamespace FROM pg_proc) AS o
WHERE relname >= 'holdfast_run'::text::name AND relname < ('holdfast_run'::text || '~')::name AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = 'holdfast'::text)) >= 11)))::text
FROM json_array_elements($1)

-- query: open
SELECT json_build_object('answers', json_agg(CASE
	WHEN d.version = 2 THEN "holdfast".holdfast_lock_open(c.session, c.ttl_ms, c.channel, c.label, c.host)
	ELSE json_build_object('state', 'unusable') END),
	'wrote', pg_current_xact_id_if_assigned() IS NOT NULL, 'has_standbys', current_setting('synchronous_standby_names') <> '')::text
FROM json_to_recordset($1) AS c (session text, ttl_ms bigint, channel text, label text, host text),
	(SELECT max(version) FROM "holdfast".holdfast_lock_domain) AS d (version)

-- query: keepalive
SELECT json_build_object('answers', json_agg("holdfast".holdfast_lock_keepalive(c.session)),
	'wrote', pg_current_xact_id_if_assigned() IS NOT NULL, 'has_standbys', current_setting('synchronous_standby_names') <> '')::text
FROM json_to_recordset($1) AS c (session text)

-- query: end
SELECT json_build_object('answers', json_agg("holdfast".holdfast_lock_end(c.session)),
	'wrote', pg_current_xact_id_if_assigned() IS NOT NULL, 'has_standbys', current_setting('synchronous_standby_names') <> '')::text
FROM json_to_recordset($1) AS c (session text)

-- query: locks
SELECT json_build_object('answers', json_agg(CASE c.action
	WHEN 'acquire' THEN "holdfast".holdfast_lock_acquire(c.session, c.lane, c.n, c.lock, c.only_try)
	-- The subqueries see the rows as they were before the statement.
	WHEN 'drop' THEN json_build_object('dropped', "holdfast".holdfast_lock_drop(c.session, c.lane, c.n),
		'was', (SELECT state FROM "holdfast".holdfast_lock_request WHERE session = c.session AND lane = c.lane AND n = c.n),
		'state', coalesce((SELECT 'over' FROM "holdfast".holdfast_lock_session WHERE id = c.session), 'lost'))
	END),
	'wrote', pg_current_xact_id_if_assigned() IS NOT NULL, 'has_standbys', current_setting('synchronous_standby_names') <> '')::text
FROM json_to_recordset($1) AS c (action text, session text, lane bigint, n bigint, lock text, only_try boolean)

-- query: runs
SELECT json_build_object('answers', json_agg(CASE
	-- A trigger stores the setting with the run.
	WHEN c.action = 'acquire' AND set_config('holdfast.origin', coalesce(nullif(c.origin, ''), current_setting('search_path')), true) IS NOT NULL
	THEN "holdfast".holdfast_run_acquire(c.session, c.lane, c.n, c.lock, c.only_try, c.key, c.retry_failed, false, true, coalesce(c.remember_ms, 3888000000), '')
	WHEN c.action = 'confirm' THEN "holdfast".holdfast_run_confirm(c.lock, c.number, c.used)
	WHEN c.action = 'release' THEN "holdfast".holdfast_run_release(c.session, c.lane, c.n, c.lock, c.number, c.failed, '', '')
	END),
	'wrote', pg_current_xact_id_if_assigned() IS NOT NULL, 'has_standbys', current_setting('synchronous_standby_names') <> '')::text
FROM json_to_recordset($1) AS c (action text, session text, lane bigint, n bigint, lock text, only_try boolean,
	key text, retry_failed boolean, remember_ms bigint, origin text, number bigint, used boolean, failed boolean)

-- query: read lock
SELECT json_build_object('answers', json_agg((-- The holder of lock c.lock, and the length of its queue.
SELECT json_build_object(
	'Holder', (SELECT json_build_object('Label', s.label, 'Host', s.host, 'Number', r.number, 'Incarnation', r.incarnation, 'Domain', (SELECT domain FROM "holdfast".holdfast_lock_domain),
		'Held', (extract(epoch FROM now() - r.since) * 1e9)::bigint, 'LastHeard', (extract(epoch FROM now() - s.heard) * 1e9)::bigint, 'TTL', (extract(epoch FROM s.ttl) * 1e9)::bigint)
		FROM "holdfast".holdfast_lock_request AS r JOIN "holdfast".holdfast_lock_session AS s ON s.id = r.session WHERE r.lock = c.lock::text AND r.state = 'held' AND now() - s.heard <= s.ttl),
	'Waiters', (SELECT count(*) FROM "holdfast".holdfast_lock_request AS r JOIN "holdfast".holdfast_lock_session AS s ON s.id = r.session
		WHERE r.lock = c.lock::text AND r.state = 'waiting' AND now() - s.heard <= s.ttl))::text)::json))::text
FROM json_to_recordset($1) AS c (lock text)

-- query: read runs
SELECT json_build_object('answers', json_agg((-- The newest c.most runs of lock c.lock. With false, also its last success and the number of its keys.
SELECT json_build_object(
	'Runs', (SELECT json_agg(run ORDER BY number DESC) FROM (
		SELECT number, "holdfast".holdfast_run_describe(lock, key, attempt) AS run FROM (
			-- A key has at most four rows. Limiting them first gives an index scan even without statistics.
			SELECT * FROM (SELECT * FROM "holdfast".holdfast_run WHERE lock = c.lock::text ORDER BY number DESC LIMIT 4 * c.most::bigint) AS r
			WHERE attempt = (SELECT max(attempt) FROM "holdfast".holdfast_run WHERE lock = r.lock AND key = r.key) ORDER BY number DESC LIMIT c.most::bigint) AS newest
		) AS described WHERE run IS NOT NULL),
	'LastSuccess', (SELECT "holdfast".holdfast_run_describe(lock, key, attempt) FROM (
		SELECT * FROM "holdfast".holdfast_run WHERE false::boolean AND lock = c.lock::text AND outcome = 'succeeded' AND forget > now() ORDER BY number DESC LIMIT 1) AS success),
	'RunCount', (SELECT count(DISTINCT key) FROM "holdfast".holdfast_run WHERE false::boolean AND lock = c.lock::text
		AND CASE WHEN outcome = 'starting' THEN "holdfast".holdfast_run_held(lock, number, true) ELSE forget IS NULL OR forget > now() END))::text)::json))::text
FROM json_to_recordset($1) AS c (lock text, most int)

-- query: install locks
-- Begins every installation, so that clients take turns. Without the idle limit, a paused client
-- would keep the advisory lock from all others. The role's other limits are meant for short
-- statements, and the client has a deadline of its own.
SET LOCAL idle_in_transaction_session_timeout = '5s';
SET LOCAL statement_timeout = 0;
SET LOCAL lock_timeout = 0;
SELECT pg_advisory_xact_lock(hashtext('holdfast_lock'));
DO $install$ DECLARE
	existing int := (-- Counts the relations and functions of schema 'holdfast' whose names begin with 'holdfast_lock'. It reads the catalogue
-- itself, because a lookup by name may use a cache from before another client's commit.
SELECT count(*) FROM (SELECT relname, relnamespace FROM pg_class UNION ALL SELECT proname, pronamespace FROM pg_proc) AS o
WHERE relname >= 'holdfast_lock'::text::name AND relname < ('holdfast_lock'::text || '~')::name AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = 'holdfast'::text));
	complete boolean := existing >= 21;
	restorer int := (SELECT coalesce(min(pid), 0) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()
AND (application_name = 'pg_restore' OR application_name = 'psql' AND (pid IN (SELECT pid FROM pg_locks) OR state_change > now() - interval '1 s')));
	published_before int;
	published_after int;
	publication text;
BEGIN
-- A running application gets here as soon as pg_restore has dropped the tables.
IF NOT complete AND (existing > 0 AND restorer <> 0
OR EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'pg_restore')) THEN
	RAISE object_in_use USING MESSAGE = format('the lock tables are incomplete, and session %s may be restoring them', restorer);
END IF;
SELECT count(*), coalesce(min(pubname::text), '') FROM pg_publication_tables
WHERE (starts_with(tablename, 'holdfast') OR starts_with(schemaname, 'holdfast')) AND current_setting('holdfast.publish', true) IS DISTINCT FROM 'on' INTO published_before, publication;
IF to_regclass('"holdfast".holdfast_lock_domain') IS NOT NULL THEN
	IF EXISTS (SELECT FROM "holdfast".holdfast_lock_domain WHERE version <> 2) THEN
		RAISE 'the lock tables do not have version 2: use a release of the client that matches them';
	END IF;
END IF;
-- Creates the schema. IF NOT EXISTS alone would need the right to create one even if it exists.
DO $do$ BEGIN
	IF to_regnamespace('"holdfast"') IS NULL THEN
		CREATE SCHEMA IF NOT EXISTS "holdfast";
	END IF;
END $do$;
IF NOT complete THEN
DO $do$ BEGIN
BEGIN
-- The locks of the PostgreSQL engine. "holdfast" stands for the schema.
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
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE TABLE "holdfast".holdfast_lock_domain (
	version int NOT NULL,
	domain text NOT NULL, -- random; chosen when the tables are created
	incarnation text NOT NULL, -- random; changes with the base
	base bigint NOT NULL, -- all numbers are above it
	home text NOT NULL -- holdfast_lock_home() when the base was computed
);
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE TABLE "holdfast".holdfast_lock (
	name text COLLATE "C" NOT NULL,
	number bigint NOT NULL -- of the last grant; never delete a row
);
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE TABLE "holdfast".holdfast_lock_session (
	id text COLLATE "C" NOT NULL,
	ttl interval NOT NULL,
	heard timestamptz NOT NULL, -- the last renewal
	channel text NOT NULL, -- where its client listens
	label text NOT NULL,
	host text NOT NULL
) WITH (fillfactor = 50);
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE TABLE "holdfast".holdfast_lock_request (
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
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
ALTER TABLE "holdfast".holdfast_lock_request ALTER place ADD GENERATED ALWAYS AS IDENTITY;
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
ALTER TABLE "holdfast".holdfast_lock_domain ADD PRIMARY KEY (version);
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
ALTER TABLE "holdfast".holdfast_lock ADD PRIMARY KEY (name);
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
ALTER TABLE "holdfast".holdfast_lock_session ADD PRIMARY KEY (id);
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
ALTER TABLE "holdfast".holdfast_lock_request ADD PRIMARY KEY (session, lane, n);
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE UNIQUE INDEX holdfast_lock_holder ON "holdfast".holdfast_lock_request (lock) WHERE state = 'held';
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE INDEX holdfast_lock_queue ON "holdfast".holdfast_lock_request (lock, place) WHERE state IN ('waiting', 'held');

-- Identifies the cluster, its timeline and this copy of the tables.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_lock_home() RETURNS text LANGUAGE plpgsql AS $body$
BEGIN
	RETURN concat_ws('.', (SELECT system_identifier FROM pg_control_system()), left(pg_walfile_name(pg_current_wal_lsn()), 8), '"holdfast".holdfast_lock_domain'::regclass::oid);
END
$body$;

-- Makes the commit durable, because the client acts on the result.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_lock_durably() RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	IF current_setting('synchronous_commit') IN ('off', 'local') THEN
		PERFORM set_config('synchronous_commit', 'on', true);
	END IF;
END
$body$;

-- Deletes the given sessions if they have expired.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_lock_reap(ids text[]) RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	WITH early AS (SELECT id FROM "holdfast".holdfast_lock_session WHERE id = ANY (ids) AND heard > clock_timestamp() FOR UPDATE SKIP LOCKED)
	UPDATE "holdfast".holdfast_lock_session AS s SET heard = clock_timestamp() FROM early WHERE s.id = early.id;
	WITH late AS (SELECT id FROM "holdfast".holdfast_lock_session WHERE id = ANY (ids) AND clock_timestamp() - heard > ttl FOR UPDATE SKIP LOCKED)
	DELETE FROM "holdfast".holdfast_lock_session AS s USING late WHERE s.id = late.id;
END
$body$;

-- Grants a free lock to its first waiter. The caller has locked the lock's row. The waiter is notified
-- unless it is the caller, because PostgreSQL commits notifying transactions one at a time.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_lock_advance(of_lock text, asking text) RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	d "holdfast".holdfast_lock_domain;
	head record;
	ms bigint;
	top bigint;
BEGIN
	IF EXISTS (SELECT FROM "holdfast".holdfast_lock_request AS r LEFT JOIN "holdfast".holdfast_lock_session AS s ON s.id = r.session WHERE r.lock = of_lock AND r.state IN ('waiting', 'held')
	AND coalesce(clock_timestamp() - s.heard NOT BETWEEN interval '0' AND s.ttl, true)) THEN
		PERFORM "holdfast".holdfast_lock_reap(ARRAY(SELECT session FROM "holdfast".holdfast_lock_request WHERE lock = of_lock AND state IN ('waiting', 'held')));
		DELETE FROM "holdfast".holdfast_lock_request AS r WHERE r.lock = of_lock AND r.state IN ('waiting', 'held')
		AND NOT EXISTS (SELECT FROM "holdfast".holdfast_lock_session AS s WHERE s.id = r.session);
	END IF;
	IF EXISTS (SELECT FROM "holdfast".holdfast_lock_request WHERE lock = of_lock AND state = 'held') THEN
		RETURN;
	END IF;
	SELECT r.session, r.lane, r.n, s.channel INTO head FROM "holdfast".holdfast_lock_request AS r JOIN "holdfast".holdfast_lock_session AS s ON s.id = r.session
	WHERE r.lock = of_lock AND r.state = 'waiting' ORDER BY r.place LIMIT 1;
	IF NOT FOUND THEN
		RETURN;
	END IF;
	SELECT * INTO STRICT d FROM "holdfast".holdfast_lock_domain;
	IF d.home <> "holdfast".holdfast_lock_home() THEN
		-- Days since 2025-01-01 above 48 bits, and milliseconds of the day above 21, in which no database grants 2 million locks.
		ms := floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint - 1735689600000;
		top := (ms / 86400000 << 48) + (ms % 86400000 << 21);
		UPDATE "holdfast".holdfast_lock_domain SET base = CASE WHEN top > base THEN top ELSE base + (1::bigint << 48) END, home = "holdfast".holdfast_lock_home(),
			incarnation = left(replace(gen_random_uuid()::text, '-', ''), 16)
		WHERE home <> "holdfast".holdfast_lock_home(); -- somebody else may be doing it
		SELECT * INTO STRICT d FROM "holdfast".holdfast_lock_domain;
	END IF;
	UPDATE "holdfast".holdfast_lock SET number = greatest(number, d.base) + 1 WHERE name = of_lock RETURNING number INTO STRICT top;
	UPDATE "holdfast".holdfast_lock_request SET state = 'held', number = top, incarnation = d.incarnation, since = clock_timestamp()
	WHERE session = head.session AND lane = head.lane AND n = head.n;
	IF concat_ws('.', head.session, head.lane, head.n) <> asking THEN
		PERFORM pg_notify(head.channel, concat_ws('.', head.session, head.lane, head.n));
	END IF;
END
$body$;

-- Returns the state of a request, and the holder of its lock.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_lock_answer(of_session text, of_lane bigint, of_n bigint, of_lock text) RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (SELECT json_build_object('state', r.state, 'lock', r.lock, 'number', r.number, 'incarnation', r.incarnation, 'domain', (SELECT domain FROM "holdfast".holdfast_lock_domain),
		'holder', (SELECT json_build_object('session', h.session, 'label', s.label, 'host', s.host, 'number', h.number, 'incarnation', h.incarnation,
			'held_ms', greatest(0, extract(epoch FROM clock_timestamp() - h.since) * 1000)::bigint)
			FROM "holdfast".holdfast_lock_request AS h JOIN "holdfast".holdfast_lock_session AS s ON s.id = h.session WHERE h.lock = of_lock AND h.state = 'held'),
		'waiters', (SELECT count(*) FROM "holdfast".holdfast_lock_request AS w WHERE w.lock = of_lock AND w.state = 'waiting'))
	FROM "holdfast".holdfast_lock_request AS r WHERE r.session = of_session AND r.lane = of_lane AND r.n = of_n);
END
$body$;

-- Opens a session.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_lock_open(new_id text, new_ttl_ms bigint, new_channel text, new_label text, new_host text) RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	PERFORM "holdfast".holdfast_lock_durably();
	-- No other call removes the rows of a dead client whose locks nobody wants.
	PERFORM "holdfast".holdfast_lock_reap(ARRAY(SELECT id FROM "holdfast".holdfast_lock_session WHERE clock_timestamp() - heard > ttl LIMIT 100));
	WITH void AS (SELECT session, lane, n FROM "holdfast".holdfast_lock_request AS r
		WHERE NOT EXISTS (SELECT FROM "holdfast".holdfast_lock_session AS s WHERE s.id = r.session) LIMIT 1000 FOR UPDATE SKIP LOCKED)
	DELETE FROM "holdfast".holdfast_lock_request AS r USING void WHERE r.session = void.session AND r.lane = void.lane AND r.n = void.n;
	INSERT INTO "holdfast".holdfast_lock_session VALUES (new_id, new_ttl_ms * interval '1 ms', clock_timestamp(), new_channel, new_label, new_host);
	RETURN json_build_object('state', 'open');
END
$body$;

-- Renews a session and lists its grants. The client must stop using a grant that is not listed.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_lock_keepalive(of_session text) RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	PERFORM "holdfast".holdfast_lock_durably();
	UPDATE "holdfast".holdfast_lock_session SET heard = clock_timestamp() WHERE id = of_session;
	IF NOT FOUND THEN
		RETURN json_build_object('state', 'lost');
	END IF;
	RETURN json_build_object('state', 'open', 'held', (SELECT json_agg(json_build_object('grant', concat_ws('.', h.lane, h.n),
		'contended', EXISTS (SELECT FROM "holdfast".holdfast_lock_request AS w WHERE w.lock = h.lock AND w.state = 'waiting')))
		FROM "holdfast".holdfast_lock_request AS h WHERE h.session = of_session AND h.state = 'held'));
END
$body$;

-- Queues a request, or checks it again. The client repeats the call while the state is 'waiting'.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_lock_acquire(of_session text, of_lane bigint, of_n bigint, of_lock text, only_try boolean) RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	known text;
	quiet boolean;
BEGIN
	SELECT state INTO known FROM "holdfast".holdfast_lock_request WHERE session = of_session AND lane = of_lane AND n = of_n;
	-- Most checks write nothing. One that reports a grant must write, so that its commit waits for the standbys.
	IF known <> 'held' THEN
		SELECT bool_or(r.state = 'held') AND bool_and(coalesce(clock_timestamp() - s.heard BETWEEN interval '0' AND s.ttl, false)) INTO quiet
		FROM "holdfast".holdfast_lock_request AS r LEFT JOIN "holdfast".holdfast_lock_session AS s ON s.id = r.session WHERE r.lock = of_lock AND r.state IN ('waiting', 'held');
		IF quiet THEN
			RETURN "holdfast".holdfast_lock_answer(of_session, of_lane, of_n, of_lock);
		END IF;
	END IF;
	PERFORM "holdfast".holdfast_lock_durably();
	INSERT INTO "holdfast".holdfast_lock VALUES (of_lock, 0) ON CONFLICT DO NOTHING;
	PERFORM FROM "holdfast".holdfast_lock WHERE name = of_lock FOR UPDATE;
	IF known IS NULL THEN
		IF EXISTS (SELECT FROM "holdfast".holdfast_lock_request WHERE session = of_session AND lane = of_lane AND n > of_n) THEN
			RETURN json_build_object('state', 'settled');
		END IF;
		DELETE FROM "holdfast".holdfast_lock_request WHERE session = of_session AND lane = of_lane AND n < of_n AND state IN ('refused', 'over');
		INSERT INTO "holdfast".holdfast_lock_request (session, lane, n, lock, state) VALUES (of_session, of_lane, of_n, of_lock, 'waiting')
		ON CONFLICT DO NOTHING; -- a cancel came first
		-- The cancel's mark may have been removed by a later request on the lane, which was not seen above.
		IF FOUND AND EXISTS (SELECT FROM "holdfast".holdfast_lock_request WHERE session = of_session AND lane = of_lane AND n > of_n) THEN
			DELETE FROM "holdfast".holdfast_lock_request WHERE session = of_session AND lane = of_lane AND n = of_n;
			RETURN json_build_object('state', 'settled');
		END IF;
	END IF;
	PERFORM "holdfast".holdfast_lock_advance(of_lock, concat_ws('.', of_session, of_lane, of_n));
	IF NOT EXISTS (SELECT FROM "holdfast".holdfast_lock_session WHERE id = of_session) THEN
		RETURN json_build_object('state', 'lost');
	END IF;
	IF only_try THEN
		UPDATE "holdfast".holdfast_lock_request SET state = 'refused' WHERE session = of_session AND lane = of_lane AND n = of_n AND state = 'waiting';
	END IF;
	RETURN "holdfast".holdfast_lock_answer(of_session, of_lane, of_n, of_lock);
END
$body$;

-- Cancels a request or releases its grant. A request that arrives later is refused.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_lock_drop(of_session text, of_lane bigint, of_n bigint) RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	of_lock text;
BEGIN
	PERFORM "holdfast".holdfast_lock_durably();
	LOOP
		SELECT lock INTO of_lock FROM "holdfast".holdfast_lock_request WHERE session = of_session AND lane = of_lane AND n = of_n;
		EXIT WHEN FOUND;
		INSERT INTO "holdfast".holdfast_lock_request (session, lane, n, state) SELECT id, of_lane, of_n, 'over' FROM "holdfast".holdfast_lock_session WHERE id = of_session ON CONFLICT DO NOTHING;
		IF FOUND OR NOT EXISTS (SELECT FROM "holdfast".holdfast_lock_session WHERE id = of_session) THEN
			RETURN json_build_object('state', 'over');
		END IF;
	END LOOP;
	PERFORM FROM "holdfast".holdfast_lock WHERE name = of_lock FOR UPDATE;
	UPDATE "holdfast".holdfast_lock_request SET state = 'over' WHERE session = of_session AND lane = of_lane AND n = of_n AND state <> 'over';
	PERFORM "holdfast".holdfast_lock_advance(of_lock, '');
	RETURN json_build_object('state', 'over');
END
$body$;

-- Ends a session, and passes its locks to their waiters.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_lock_end(of_session text) RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	names text[];
	one text;
BEGIN
	PERFORM "holdfast".holdfast_lock_durably();
	names := ARRAY(SELECT name FROM "holdfast".holdfast_lock WHERE name IN (SELECT lock FROM "holdfast".holdfast_lock_request WHERE session = of_session AND state IN ('waiting', 'held')) ORDER BY name FOR UPDATE);
	DELETE FROM "holdfast".holdfast_lock_session WHERE id = of_session;
	DELETE FROM "holdfast".holdfast_lock_request WHERE session = of_session AND (lock = ANY (names) OR state IN ('refused', 'over'));
	FOREACH one IN ARRAY names LOOP
		PERFORM "holdfast".holdfast_lock_advance(one, '');
	END LOOP;
	RETURN json_build_object('state', 'over');
END
$body$;
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
END $do$;
END IF;
IF existing > 0 THEN
-- A restore that was cut short may have loaded the gate's rows, but not the domain. The gate then
-- shows the domain to continue, and the empty home makes the next number higher than its marks.
DO $do$ BEGIN
	IF NOT EXISTS (TABLE "holdfast".holdfast_lock_domain) AND has_table_privilege(to_regclass('"holdfast".holdfast_gate'), 'SELECT') THEN
		INSERT INTO "holdfast".holdfast_lock_domain (version, domain, incarnation, base, home)
		SELECT 2, min(active), left(replace(gen_random_uuid()::text, '-', ''), 16), 0, ''
		FROM "holdfast".holdfast_gate WHERE lock <> '' AND active <> '' HAVING count(DISTINCT active) = 1;
	END IF;
END $do$;
END IF;
-- Chooses the domain of the tokens. Released clients accept only version 2.
INSERT INTO "holdfast".holdfast_lock_domain (version, domain, incarnation, base, home)
SELECT 2, replace(gen_random_uuid()::text, '-', ''), left(replace(gen_random_uuid()::text, '-', ''), 16), 0, "holdfast".holdfast_lock_home()
WHERE NOT EXISTS (TABLE "holdfast".holdfast_lock_domain);
SELECT count(*), coalesce(min(pubname::text), '') FROM pg_publication_tables
WHERE (starts_with(tablename, 'holdfast') OR starts_with(schemaname, 'holdfast')) AND current_setting('holdfast.publish', true) IS DISTINCT FROM 'on' INTO published_after, publication;
IF published_after > published_before THEN
	RAISE 'publication "%" would include the new tables, and a logical replica that lacks them would stop: create them on each subscriber first, in the same way, and then once here with PGOPTIONS=''-c holdfast.publish=on''', publication;
END IF;
END $install$

-- query: install runs
-- Begins every installation, so that clients take turns. Without the idle limit, a paused client
-- would keep the advisory lock from all others. The role's other limits are meant for short
-- statements, and the client has a deadline of its own.
SET LOCAL idle_in_transaction_session_timeout = '5s';
SET LOCAL statement_timeout = 0;
SET LOCAL lock_timeout = 0;
SELECT pg_advisory_xact_lock(hashtext('holdfast_lock'));
DO $install$ DECLARE
	existing int := (-- Counts the relations and functions of schema 'holdfast' whose names begin with 'holdfast_run'. It reads the catalogue
-- itself, because a lookup by name may use a cache from before another client's commit.
SELECT count(*) FROM (SELECT relname, relnamespace FROM pg_class UNION ALL SELECT proname, pronamespace FROM pg_proc) AS o
WHERE relname >= 'holdfast_run'::text::name AND relname < ('holdfast_run'::text || '~')::name AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = 'holdfast'::text));
	complete boolean := existing >= 11;
	restorer int := (SELECT coalesce(min(pid), 0) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()
AND (application_name = 'pg_restore' OR application_name = 'psql' AND (pid IN (SELECT pid FROM pg_locks) OR state_change > now() - interval '1 s')));
	published_before int;
	published_after int;
	publication text;
BEGIN
-- A running application gets here as soon as pg_restore has dropped the tables.
IF NOT complete AND (existing > 0 AND restorer <> 0
OR EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'pg_restore')) THEN
	RAISE object_in_use USING MESSAGE = format('the lock tables are incomplete, and session %s may be restoring them', restorer);
END IF;
SELECT count(*), coalesce(min(pubname::text), '') FROM pg_publication_tables
WHERE (starts_with(tablename, 'holdfast') OR starts_with(schemaname, 'holdfast')) AND current_setting('holdfast.publish', true) IS DISTINCT FROM 'on' INTO published_before, publication;
IF NOT complete THEN
DO $do$ BEGIN
BEGIN
-- The runs of jobs, beside the tables of the PostgreSQL engine. "holdfast" stands for the schema.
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
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE TABLE "holdfast".holdfast_run (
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
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
ALTER TABLE "holdfast".holdfast_run ADD PRIMARY KEY (lock, key, attempt);
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE INDEX holdfast_run_order ON "holdfast".holdfast_run (lock, number);
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE INDEX holdfast_run_expiry ON "holdfast".holdfast_run (forget);

-- Reports whether a grant is held. With leased, an expired session counts as ended before it is reaped.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_run_held(of_lock text, of_number bigint, leased boolean) RETURNS boolean LANGUAGE plpgsql STABLE AS $body$
BEGIN
	RETURN EXISTS (SELECT FROM "holdfast".holdfast_lock_request AS r JOIN "holdfast".holdfast_lock_session AS s ON s.id = r.session
		WHERE r.lock = of_lock AND r.state = 'held' AND r.number = of_number AND (NOT leased OR now() - s.heard <= s.ttl));
END
$body$;

-- Describes an attempt with the earlier ones, in the fields of the Go client. It is null if there is none.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_run_describe(of_lock text, of_key text, of_attempt int) RETURNS json LANGUAGE plpgsql STABLE AS $body$
DECLARE
	r "holdfast".holdfast_run;
BEGIN
	SELECT * INTO r FROM "holdfast".holdfast_run WHERE lock = of_lock AND key = of_key AND attempt = of_attempt;
	IF NOT FOUND OR r.forget <= now() THEN
		RETURN NULL;
	ELSIF r.ended IS NULL AND "holdfast".holdfast_run_held(of_lock, r.number, true) THEN
		r.outcome := 'running';
	ELSIF r.outcome = 'starting' THEN
		RETURN "holdfast".holdfast_run_describe(of_lock, of_key, of_attempt - 1);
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
		'Previous', "holdfast".holdfast_run_describe(of_lock, of_key, of_attempt - 1));
END
$body$;

-- Ends the run of a grant, if it has not ended. The caller has locked the lock's row.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_run_end(of_lock text, of_number bigint, result text, new_code int, new_signal text) RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	r "holdfast".holdfast_run;
BEGIN
	-- A holder that reports a success has worked, even if it did not confirm.
	DELETE FROM "holdfast".holdfast_run WHERE lock = of_lock AND number = of_number AND outcome = 'starting' AND result <> 'succeeded';
	UPDATE "holdfast".holdfast_run SET outcome = result, ended = clock_timestamp(), forget = clock_timestamp() + remember, exit_code = new_code, signal = new_signal
	WHERE lock = of_lock AND number = of_number AND ended IS NULL RETURNING * INTO r;
	IF r.attempt > 1 THEN -- or an earlier attempt could outlast this one, and stand for the key
		UPDATE "holdfast".holdfast_run SET forget = r.forget WHERE lock = of_lock AND key = r.key AND attempt < r.attempt;
	END IF;
END
$body$;

-- holdfast_lock_acquire for a request with a key. Its state is 'used' if a run refuses it.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_run_acquire(of_session text, of_lane bigint, of_n bigint, of_lock text, only_try boolean,
	of_key text, retry_failed boolean, await_outcome boolean, will_confirm boolean, remember_ms bigint, new_schedule text) RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	answer jsonb := "holdfast".holdfast_lock_acquire(of_session, of_lane, of_n, of_lock, only_try);
	mine bigint := CASE WHEN answer->>'state' = 'held' THEN answer->>'number' END;
	newest "holdfast".holdfast_run;
	latest "holdfast".holdfast_run;
BEGIN
	IF answer->>'lock' IS DISTINCT FROM of_lock THEN
		RETURN answer;
	END IF;
	IF mine IS NOT NULL THEN
		PERFORM "holdfast".holdfast_lock_durably();
		PERFORM FROM "holdfast".holdfast_lock WHERE name = of_lock FOR UPDATE;
		IF NOT "holdfast".holdfast_run_held(of_lock, mine, false) THEN
			RETURN "holdfast".holdfast_lock_acquire(of_session, of_lane, of_n, of_lock, only_try); -- it says what became of the grant
		END IF;
	END IF;
	SELECT * INTO newest FROM "holdfast".holdfast_run WHERE lock = of_lock ORDER BY number DESC LIMIT 1;
	IF FOUND AND newest.ended IS NULL AND NOT "holdfast".holdfast_run_held(of_lock, newest.number, false) THEN
		PERFORM FROM "holdfast".holdfast_lock WHERE name = of_lock FOR UPDATE;
		PERFORM "holdfast".holdfast_run_end(of_lock, newest.number, 'lost', NULL, NULL);
	END IF;

	SELECT * INTO latest FROM "holdfast".holdfast_run WHERE lock = of_lock AND key = of_key AND (forget IS NULL OR forget > now()) ORDER BY attempt DESC LIMIT 1;
	IF latest.number = mine THEN -- the call is repeated
		RETURN answer || jsonb_build_object('attempt', latest.attempt);
	END IF;
	IF latest.outcome = 'succeeded' OR FOUND AND NOT retry_failed AND (latest.ended IS NOT NULL OR only_try OR latest.outcome = 'running' AND NOT await_outcome) THEN
		answer := jsonb_build_object('state', 'used', 'run', "holdfast".holdfast_run_describe(of_lock, of_key, latest.attempt));
		IF answer->>'run' IS NOT NULL THEN -- otherwise its holder has just gone without starting
			PERFORM "holdfast".holdfast_lock_drop(of_session, of_lane, of_n);
			RETURN answer;
		END IF;
		RETURN "holdfast".holdfast_lock_answer(of_session, of_lane, of_n, of_lock);
	END IF;
	IF mine IS NULL THEN
		RETURN answer;
	END IF;

	DELETE FROM "holdfast".holdfast_run WHERE lock = of_lock AND key = of_key AND (latest.attempt IS NULL OR attempt NOT BETWEEN latest.attempt - 2 AND latest.attempt);
	INSERT INTO "holdfast".holdfast_run (lock, key, attempt, number, outcome, label, host, schedule, remember, started)
	SELECT of_lock, of_key, coalesce(latest.attempt, 0) + 1, mine, CASE WHEN will_confirm THEN 'starting' ELSE 'running' END, label, host, new_schedule,
		remember_ms * interval '1 ms', clock_timestamp()
	FROM "holdfast".holdfast_lock_session WHERE id = of_session;
	IF NOT FOUND THEN
		RETURN json_build_object('state', 'lost');
	END IF;
	-- Each run deletes more forgotten rows than it adds, and never so many that it becomes slow. A plan
	-- that was cached while the table was small would scan all of it.
	EXECUTE 'DELETE FROM "holdfast".holdfast_run WHERE ctid = ANY (ARRAY(SELECT ctid FROM "holdfast".holdfast_run WHERE forget <= now() ORDER BY forget LIMIT 20 FOR UPDATE SKIP LOCKED))';
	RETURN answer || jsonb_build_object('attempt', coalesce(latest.attempt, 0) + 1);
END
$body$;

-- Uses up the key of a held grant, or with used = false takes its run back.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_run_confirm(of_lock text, of_number bigint, used boolean) RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	PERFORM "holdfast".holdfast_lock_durably();
	PERFORM FROM "holdfast".holdfast_lock WHERE name = of_lock FOR UPDATE;
	IF NOT used THEN
		DELETE FROM "holdfast".holdfast_run WHERE lock = of_lock AND number = of_number AND (ended IS NULL OR outcome = 'lost');
		RETURN json_build_object('state', 'recorded');
	END IF;
	UPDATE "holdfast".holdfast_run SET outcome = 'running' WHERE lock = of_lock AND number = of_number AND ended IS NULL AND "holdfast".holdfast_run_held(of_lock, of_number, false);
	RETURN json_build_object('state', CASE WHEN FOUND THEN 'recorded' ELSE 'over' END);
END
$body$;

-- holdfast_lock_drop for a grant with a run. Its state is 'over' if the outcome came too late.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_run_release(of_session text, of_lane bigint, of_n bigint, of_lock text, of_number bigint, failed boolean, new_code text, new_signal text)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	PERFORM FROM "holdfast".holdfast_lock WHERE name = of_lock FOR UPDATE;
	IF "holdfast".holdfast_run_held(of_lock, of_number, false) THEN
		PERFORM "holdfast".holdfast_run_end(of_lock, of_number, CASE WHEN failed THEN 'failed' ELSE 'succeeded' END, nullif(new_code, '')::int, new_signal);
	END IF;
	PERFORM "holdfast".holdfast_lock_drop(of_session, of_lane, of_n);
	RETURN json_build_object('state',
		CASE WHEN EXISTS (SELECT FROM "holdfast".holdfast_run WHERE lock = of_lock AND number = of_number AND outcome IN ('succeeded', 'failed')) THEN 'recorded' ELSE 'over' END);
END
$body$;

-- Forgets a key that is not running, and describes its run.
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
BEGIN
CREATE FUNCTION "holdfast".holdfast_run_clear(of_lock text, of_key text) RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	run json;
BEGIN
	PERFORM FROM "holdfast".holdfast_lock WHERE name = of_lock FOR UPDATE;
	run := "holdfast".holdfast_run_describe(of_lock, of_key, (SELECT max(attempt) FROM "holdfast".holdfast_run WHERE lock = of_lock AND key = of_key));
	IF run->>'Outcome' <> 'running' THEN
		DELETE FROM "holdfast".holdfast_run WHERE lock = of_lock AND key = of_key;
	END IF;
	RETURN run;
END
$body$;
EXCEPTION WHEN duplicate_table OR duplicate_function OR duplicate_object OR invalid_table_definition OR object_not_in_prerequisite_state THEN NULL; END;
END $do$;
-- Whoever may use the locks may use their runs, whichever role has created the table.
DO $do$ DECLARE
	g record;
BEGIN
	FOR g IN SELECT a.privilege_type, CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee
	FROM pg_class AS c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) AS a WHERE c.oid = '"holdfast".holdfast_lock_request'::regclass LOOP
		EXECUTE format('GRANT %s ON "holdfast".holdfast_run TO %s', g.privilege_type, g.grantee);
	END LOOP;
	FOR g IN SELECT p.oid::regprocedure AS name, CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee
	FROM pg_proc AS p JOIN pg_proc AS model USING (pronamespace), aclexplode(coalesce(model.proacl, acldefault('f', model.proowner))) AS a
	WHERE model.oid = '"holdfast".holdfast_lock_acquire'::regproc AND starts_with(p.proname, 'holdfast_run_') LOOP
		EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', g.name, g.grantee);
	END LOOP;
END $do$;
END IF;
SELECT count(*), coalesce(min(pubname::text), '') FROM pg_publication_tables
WHERE (starts_with(tablename, 'holdfast') OR starts_with(schemaname, 'holdfast')) AND current_setting('holdfast.publish', true) IS DISTINCT FROM 'on' INTO published_after, publication;
IF published_after > published_before THEN
	RAISE 'publication "%" would include the new tables, and a logical replica that lacks them would stop: create them on each subscriber first, in the same way, and then once here with PGOPTIONS=''-c holdfast.publish=on''', publication;
END IF;
END $install$
