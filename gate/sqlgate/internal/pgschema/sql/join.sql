-- Fencing a whole connection. A connection joins a token, and evict.sql ends it before a newer
-- token becomes the mark. The tables are unlogged, because no session survives a crash.

-- A setting or an advisory lock could not replace this table: drivers send DISCARD ALL.
CREATE UNLOGGED TABLE IF NOT EXISTS "holdfast".holdfast_join_session (
	lock text COLLATE "C" NOT NULL,
	domain text NOT NULL,
	slot bigint NOT NULL,
	number bigint NOT NULL,
	pid int NOT NULL, -- or 0: the connection has left, and may have prepared a transaction
	started timestamptz NOT NULL, -- process IDs are reused
	login oid NOT NULL,
	joined_at timestamptz NOT NULL,
	PRIMARY KEY (lock, pid, started, domain, slot, number)
);

-- Each join rewrites its lock's row, so that a transaction can detect a join that its snapshot hides.
CREATE UNLOGGED TABLE IF NOT EXISTS "holdfast".holdfast_join_lock (lock text COLLATE "C" PRIMARY KEY);

-- Describes a session as the login role sees it. started is null if that role may not watch it.
-- Sessions of other databases are left out, because a copy of a database has the original's rows.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_join_activity(its_pid int) RETURNS TABLE (login oid, started timestamptz, busy_since timestamptz)
LANGUAGE sql SET search_path = pg_catalog, pg_temp SET role = 'none' ROWS 1 AS $body$
	SELECT a.usesysid, a.backend_start, a.xact_start FROM pg_stat_get_activity(its_pid) AS a
	WHERE a.datid = (SELECT d.oid FROM pg_database AS d WHERE d.datname = current_database())
$body$;

-- The start of this session. A setting remembers it, because reading it copies the state of all sessions,
-- and because holdfast_join_activity cannot run in a cascade or a SECURITY DEFINER function.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_join_started() RETURNS text LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
BEGIN
	RETURN coalesce(nullif(current_setting('holdfast.started', true), ''), set_config('holdfast.started', encode(timestamptz_send(coalesce(
		(SELECT a.backend_start FROM pg_stat_get_activity(pg_backend_pid()) AS a), (SELECT a.started FROM "holdfast".holdfast_join_activity(pg_backend_pid()) AS a))), 'hex'), false));
END
$body$;

-- The token of a lock that this connection has joined, or null. Guards need no check at the commit then,
-- because the mark cannot rise while the connection lives. A restored dump may have rows of older tokens.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_join_token(its_lock text) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $body$
DECLARE
	joined record;
BEGIN
	FOR joined IN SELECT * FROM "holdfast".holdfast_join_session AS j WHERE j.lock = its_lock AND j.pid = pg_backend_pid() ORDER BY j.started DESC, j.number DESC LIMIT 1 LOOP
		RETURN (SELECT m.token FROM "holdfast".holdfast_gate_mark AS m WHERE (m.lock, m.domain, m.slot, m.number) = (its_lock, joined.domain, joined.slot, joined.number)
			AND encode(timestamptz_send(joined.started), 'hex') = "holdfast".holdfast_join_started());
	END LOOP;
	RETURN NULL;
END
$body$;

CREATE OR REPLACE FUNCTION "holdfast".holdfast_join_register(offered text, login_pid bigint) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $body$
DECLARE
	part record := "holdfast".holdfast_guard_parse(offered);
BEGIN
	IF login_pid <> pg_backend_pid() THEN
		RAISE EXCEPTION 'holdfast: this connection goes through a pooler or a proxy, so it cannot join a token: avoid it, use fenced blocks, or trust the proxy if it keeps a session for each client' USING ERRCODE = 'ZHF30';
	ELSIF (SELECT count(*) FROM pg_constraint WHERE conname = 'holdfast_evict' AND connamespace = to_regnamespace('"holdfast"')) <> 3 THEN
		RAISE EXCEPTION 'holdfast: the tables in schema "holdfast" lack the constraint holdfast_evict: run holdfast gate sql install' USING ERRCODE = 'ZHF32';
	END IF;
	-- The first verdict keeps stale tokens from delaying an arming with their locks. Under the locks,
	-- either this join sees the new mark, or whoever raises it sees this join.
	PERFORM "holdfast".holdfast_guard_judge(part.lock, offered, false), set_config('lock_timeout', '5 s', true);
	PERFORM FROM "holdfast".holdfast_gate AS g WHERE g.lock = part.lock FOR SHARE;
	PERFORM FROM "holdfast".holdfast_gate_mark AS m WHERE m.lock = part.lock AND m.domain = part.domain AND m.slot = part.slot FOR SHARE;
	PERFORM "holdfast".holdfast_guard_admit(part.lock, offered);
	INSERT INTO "holdfast".holdfast_join_lock VALUES (part.lock) ON CONFLICT (lock) DO UPDATE SET lock = excluded.lock;

	-- Forget connections that closed without leaving, unless they may have prepared a transaction.
	-- The list of sessions must be newer than the rows, and older than the list of those transactions.
	PERFORM pg_stat_clear_snapshot();
	INSERT INTO "holdfast".holdfast_join_session SELECT part.lock, part.domain, part.slot, part.number, pg_backend_pid(), a.started, a.login, now()
	FROM "holdfast".holdfast_join_activity(pg_backend_pid()) AS a ON CONFLICT DO NOTHING;
	PERFORM "holdfast".holdfast_join_started();
	DELETE FROM "holdfast".holdfast_join_session AS j WHERE j.lock = part.lock AND j.slot = part.slot
	AND j.pid NOT IN (SELECT a.pid FROM pg_stat_get_activity(NULL) AS a) AND NOT EXISTS (SELECT FROM pg_prepared_xact() AS p WHERE p.prepared >= j.joined_at);
END
$body$;

-- Joins this connection to an armed token. login_pid is the process ID that the driver got at login,
-- which a pooler invents. Null skips that check. The procedure commits, so no rollback can undo it.
CREATE OR REPLACE PROCEDURE "holdfast".holdfast_join(token text, login_pid bigint) LANGUAGE plpgsql AS $body$
BEGIN
	COMMIT;
	SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE;
	SET LOCAL synchronous_commit = off;
	PERFORM "holdfast".holdfast_join_register(token, login_pid);
	COMMIT;
END
$body$;

-- Undoes holdfast_join. After it has returned, no successor ends this connection.
CREATE OR REPLACE PROCEDURE "holdfast".holdfast_leave(token text) LANGUAGE plpgsql AS $body$
DECLARE
	departed record;
BEGIN
	COMMIT;
	SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE;
	SET LOCAL synchronous_commit = off;
	SET LOCAL search_path = pg_catalog, pg_temp;
	DELETE FROM "holdfast".holdfast_join_session AS j USING "holdfast".holdfast_guard_parse(token) AS t, "holdfast".holdfast_join_activity(pg_backend_pid()) AS a
	WHERE (j.lock, j.pid, j.started, j.domain, j.slot, j.number) = (t.lock, pg_backend_pid(), a.started, t.domain, t.slot, t.number)
	RETURNING j.* INTO departed;
	IF NOT FOUND THEN
		RAISE EXCEPTION 'holdfast: this connection has not joined the token: if the driver has reconnected, its statements since then were not fenced' USING ERRCODE = 'ZHF31';
	END IF;
	-- A transaction that this connection has prepared can still commit, so a successor must wait for it.
	IF EXISTS (SELECT FROM pg_prepared_xact() AS p WHERE p.prepared >= departed.joined_at) THEN
		INSERT INTO "holdfast".holdfast_join_session
		VALUES (departed.lock, departed.domain, departed.slot, departed.number, 0, departed.joined_at, departed.login, departed.joined_at) ON CONFLICT DO NOTHING;
	END IF;
	COMMIT;
END
$body$;
