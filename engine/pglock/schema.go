package pglock

import (
	"strconv"

	"holdfast/internal/pgsetup"
)

// schemaVersion changes with the text below.
const schemaVersion = 2

// schema is everything that the engine keeps in a database; @ stands for the
// schema. The rules:
//
//  1. A session lives while its row is there. Who meets one that was not heard
//     of for its TTL deletes it; what it asked for is void from then on.
//  2. A request of a lock changes hands only under the lock's own row, and that
//     is locked before any other. Only the end of a session locks several, in
//     the order of their names. Rows of sessions are then skipped, not waited for.
//  3. A number never falls: it is above the last of its lock, and above the base.
//     That is drawn anew from day and time where the tables have moved: to another
//     cluster, another timeline (a fail-over, a restore to a point in time) or
//     another table (a dump that was read back, maybe for the second time).
//  4. The clock may be set back: a session that was heard of in the future is
//     taken to be heard of now, so it ends a TTL later at most.
const schema = `
CREATE TABLE @.holdfast_lock_domain (
	version int NOT NULL,
	domain text NOT NULL, -- drawn when the tables were made
	incarnation text NOT NULL, -- drawn with each base
	base bigint NOT NULL, -- all numbers are above it
	home text NOT NULL -- where the tables were when the base was drawn
);
CREATE TABLE @.holdfast_lock (
	name text COLLATE "C" NOT NULL,
	number bigint NOT NULL -- of the last grant; never delete a row
);
CREATE TABLE @.holdfast_lock_session (
	id text COLLATE "C" NOT NULL,
	ttl interval NOT NULL,
	heard timestamptz NOT NULL,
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

CREATE FUNCTION @.holdfast_lock_home() RETURNS text LANGUAGE plpgsql AS $body$
BEGIN
	RETURN concat_ws('.', (SELECT system_identifier FROM pg_control_system()), left(pg_walfile_name(pg_current_wal_lsn()), 8), '@.holdfast_lock_domain'::regclass::oid);
END
$body$;

-- A client acts on what it is told, so that must be on disk.
CREATE FUNCTION @.holdfast_lock_durably() RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	IF current_setting('synchronous_commit') IN ('off', 'local') THEN
		PERFORM set_config('synchronous_commit', 'on', true);
	END IF;
END
$body$;

-- Deletes those of some sessions that have ended.
CREATE FUNCTION @.holdfast_lock_reap(ids text[]) RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	WITH early AS (SELECT id FROM @.holdfast_lock_session WHERE id = ANY (ids) AND heard > clock_timestamp() FOR UPDATE SKIP LOCKED)
	UPDATE @.holdfast_lock_session AS s SET heard = clock_timestamp() FROM early WHERE s.id = early.id;
	WITH late AS (SELECT id FROM @.holdfast_lock_session WHERE id = ANY (ids) AND clock_timestamp() - heard > ttl FOR UPDATE SKIP LOCKED)
	DELETE FROM @.holdfast_lock_session AS s USING late WHERE s.id = late.id;
END
$body$;

-- Gives a lock that nobody holds to the first in its queue. The caller has locked the lock's row. It tells whoever gets the
-- lock, but for the request that asks: all that notify commit one after the other.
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

-- Says how a request stands, and who holds the lock.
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

CREATE FUNCTION @.holdfast_lock_open(new_id text, new_ttl_ms bigint, new_channel text, new_label text, new_host text) RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	PERFORM @.holdfast_lock_durably();
	-- What dead clients left behind, and nobody waits for, goes here.
	PERFORM @.holdfast_lock_reap(ARRAY(SELECT id FROM @.holdfast_lock_session WHERE clock_timestamp() - heard > ttl LIMIT 100));
	WITH void AS (SELECT session, lane, n FROM @.holdfast_lock_request AS r
		WHERE NOT EXISTS (SELECT FROM @.holdfast_lock_session AS s WHERE s.id = r.session) LIMIT 1000 FOR UPDATE SKIP LOCKED)
	DELETE FROM @.holdfast_lock_request AS r USING void WHERE r.session = void.session AND r.lane = void.lane AND r.n = void.n;
	INSERT INTO @.holdfast_lock_session VALUES (new_id, new_ttl_ms * interval '1 ms', clock_timestamp(), new_channel, new_label, new_host);
	RETURN json_build_object('state', 'open');
END
$body$;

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

CREATE FUNCTION @.holdfast_lock_acquire(of_session text, of_lane bigint, of_n bigint, of_lock text, only_try boolean) RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	known text;
	quiet boolean;
BEGIN
	SELECT state INTO known FROM @.holdfast_lock_request WHERE session = of_session AND lane = of_lane AND n = of_n;
	-- Most looks find nothing to do, and write nothing. But a grant may not have reached the standbys yet: to write waits for them.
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

-- Ends a request, whatever became of it: it is no longer waiting, held, or yet to come.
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
`

// The relations and functions of schema all begin with objectPrefix, and there are schemaObjects of them.
const (
	objectPrefix  = "holdfast_lock"
	schemaObjects = 21
)

// installScript creates what is missing beside a number of existing objects.
//
// A restore that was cut short may have loaded the gate's rows, but not the domain. The gate then
// shows the domain to continue, and the empty home makes the next number higher than its marks.
func installScript(existing int) string {
	objects := ""
	if existing < schemaObjects { // only their owner may even try
		objects = pgsetup.SkipExisting(schema)
	}
	return `DO $do$ BEGIN
IF to_regnamespace('@') IS NULL THEN -- the right to create one is asked for even if it exists
	CREATE SCHEMA IF NOT EXISTS @;
END IF;
` + objects + `
INSERT INTO @.holdfast_lock_domain SELECT 2, replace(gen_random_uuid()::text, '-', ''), left(replace(gen_random_uuid()::text, '-', ''), 16), 0, @.holdfast_lock_home()
WHERE NOT EXISTS (TABLE @.holdfast_lock_domain);
IF FOUND AND ` + strconv.Itoa(existing) + ` > 0 AND has_table_privilege(to_regclass('@.holdfast_gate'), 'SELECT') THEN
	UPDATE @.holdfast_lock_domain SET domain = g.active, home = ''
	FROM (SELECT min(active) FROM @.holdfast_gate WHERE lock <> '' AND active <> '' HAVING count(DISTINCT active) = 1) AS g (active);
END IF;
END $do$`
}
