package door

import "strings"

// postgresSchema is what PostgresMarks keeps; @ stands for the schema. A later
// version that needs another form changes the names.
//
// The triggers hold for everybody who writes to these tables, also where
// session_replication_role is replica: a mark never falls (E4).
const postgresSchema = `
CREATE TABLE @.holdfast_door_run (
	id int PRIMARY KEY CHECK (id = 1),
	run text NOT NULL, -- the process that has the marks, or had them last
	running boolean NOT NULL, -- until it ended with nobody inside
	silence_ms bigint NOT NULL, -- how long it lets requests in after it was last seen
	run_by text NOT NULL,
	seen_at timestamptz NOT NULL
);
CREATE TABLE @.holdfast_door (
	lock text COLLATE "C" PRIMARY KEY,
	active text NOT NULL -- fence domain
);
CREATE TABLE @.holdfast_door_mark (
	lock text COLLATE "C" NOT NULL,
	domain text NOT NULL,
	slot bigint NOT NULL,
	number bigint NOT NULL CHECK (number > 0),
	token text NOT NULL, -- the highest accepted
	raised_at timestamptz NOT NULL, -- by the clock of raised_by
	raised_by text NOT NULL,
	PRIMARY KEY (lock, domain, slot)
);
CREATE FUNCTION @.holdfast_door_keep() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
BEGIN
	IF TG_OP = 'UPDATE' THEN
		IF NEW.lock = OLD.lock AND NEW.domain = OLD.domain AND NEW.slot = OLD.slot AND NEW.number > OLD.number THEN
			RETURN NEW;
		END IF;
	END IF;
	RAISE EXCEPTION 'holdfast: a mark never falls, and is never deleted' USING ERRCODE = 'ZHF02';
END
$body$;
CREATE TRIGGER holdfast_door_keep BEFORE UPDATE OR DELETE ON @.holdfast_door_mark FOR EACH ROW EXECUTE FUNCTION @.holdfast_door_keep();
CREATE TRIGGER holdfast_door_keep BEFORE DELETE ON @.holdfast_door FOR EACH ROW EXECUTE FUNCTION @.holdfast_door_keep();
CREATE TRIGGER holdfast_door_keep BEFORE DELETE ON @.holdfast_door_run FOR EACH ROW EXECUTE FUNCTION @.holdfast_door_keep();
CREATE TRIGGER holdfast_door_keep_all BEFORE TRUNCATE ON @.holdfast_door_mark FOR EACH STATEMENT EXECUTE FUNCTION @.holdfast_door_keep();
CREATE TRIGGER holdfast_door_keep_all BEFORE TRUNCATE ON @.holdfast_door FOR EACH STATEMENT EXECUTE FUNCTION @.holdfast_door_keep();
CREATE TRIGGER holdfast_door_keep_all BEFORE TRUNCATE ON @.holdfast_door_run FOR EACH STATEMENT EXECUTE FUNCTION @.holdfast_door_keep();
ALTER TABLE @.holdfast_door_mark ENABLE ALWAYS TRIGGER holdfast_door_keep;
ALTER TABLE @.holdfast_door_mark ENABLE ALWAYS TRIGGER holdfast_door_keep_all;
ALTER TABLE @.holdfast_door ENABLE ALWAYS TRIGGER holdfast_door_keep;
ALTER TABLE @.holdfast_door ENABLE ALWAYS TRIGGER holdfast_door_keep_all;
ALTER TABLE @.holdfast_door_run ENABLE ALWAYS TRIGGER holdfast_door_keep;
ALTER TABLE @.holdfast_door_run ENABLE ALWAYS TRIGGER holdfast_door_keep_all;
`

const (
	// postgresReady counts the triggers, which are made last. After pg_restore
	// --disable-triggers they are enabled without ALWAYS.
	postgresReady = `SELECT count(*) FROM pg_trigger AS t JOIN pg_class AS c ON c.oid = t.tgrelid JOIN pg_namespace AS n ON n.oid = c.relnamespace
WHERE n.nspname = $1 AND c.relname IN ('holdfast_door_run', 'holdfast_door', 'holdfast_door_mark') AND t.tgname LIKE 'holdfast\_door\_keep%' AND t.tgenabled IN ('A', 'O')`
	postgresTriggers = 6
	// postgresCreating keeps processes that create the tables apart. Its idle limit is
	// below patience, so that a paused one does not fail the others.
	postgresCreating = `SELECT set_config('idle_in_transaction_session_timeout', '5s', true), pg_advisory_xact_lock(x'6864000000000001'::bigint)`

	// postgresSession has the session last as long as the process: no limit of
	// its own ends it, not even while the process is stopped, and if the machine
	// dies or is cut off, the server notices soon. A commit returns when it is on
	// disk, and on the synchronous standbys; a limit for statements would end the
	// wait for those as if they had it.
	postgresSession = `SELECT set_config(name, CASE name
	WHEN 'synchronous_commit' THEN CASE WHEN setting IN ('off', 'local') THEN 'on' ELSE setting END
	WHEN 'tcp_keepalives_idle' THEN '5' WHEN 'tcp_keepalives_interval' THEN '2' WHEN 'tcp_keepalives_count' THEN '5' WHEN 'tcp_user_timeout' THEN '15000'
	ELSE '0' END, false)
FROM pg_settings WHERE name IN ('synchronous_commit', 'idle_session_timeout', 'idle_in_transaction_session_timeout', 'statement_timeout', 'transaction_timeout',
	'tcp_keepalives_idle', 'tcp_keepalives_interval', 'tcp_keepalives_count', 'tcp_user_timeout')`

	// postgresLock takes the lock of the session: one for the tables, by their
	// OID, so that schemas do not meet.
	postgresLock    = `SELECT pg_try_advisory_lock(` + postgresLockKey + `)`
	postgresLockKey = `(x'68640000'::bigint << 32) | '@.holdfast_door_run'::regclass::oid::bigint`
	// postgresUnlock does nothing if a pooler has replaced the session.
	postgresUnlock = `SELECT pg_advisory_unlock(` + postgresLockKey + `) WHERE pg_backend_pid() = $1`

	postgresLast = `SELECT run, running, silence_ms, run_by, seen_at FROM @.holdfast_door_run`
	postgresTake = `INSERT INTO @.holdfast_door_run (id, run, running, silence_ms, run_by, seen_at) VALUES (1, $1, true, $2, $3, clock_timestamp())
ON CONFLICT (id) DO UPDATE SET run = excluded.run, running = true, silence_ms = excluded.silence_ms, run_by = excluded.run_by, seen_at = excluded.seen_at`
	// postgresSeen finds no row if another process has the marks, or if a pooler
	// has given the session to somebody else.
	postgresSeen = `UPDATE @.holdfast_door_run SET seen_at = clock_timestamp() WHERE run = $1 AND pg_backend_pid() = $2`
	postgresRest = `UPDATE @.holdfast_door_run SET running = false`

	postgresActive = `SELECT active FROM @.holdfast_door WHERE lock = $1`
	postgresMarks  = `SELECT domain, slot, number, token, to_char(raised_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"'), raised_by
FROM @.holdfast_door_mark WHERE lock = $1`
	postgresSave  = `INSERT INTO @.holdfast_door (lock, active) VALUES ($1, $2) ON CONFLICT (lock) DO UPDATE SET active = excluded.active`
	postgresRaise = `INSERT INTO @.holdfast_door_mark (lock, domain, slot, number, token, raised_at, raised_by) VALUES ($1, $2, $3, $4, $5, $6, $7)
ON CONFLICT (lock, domain, slot) DO UPDATE SET number = excluded.number, token = excluded.token, raised_at = excluded.raised_at, raised_by = excluded.raised_by`
)

// in fills the schema in.
func (s *postgresStore) in(text string) string {
	return strings.ReplaceAll(text, "@.", `"`+s.schema+`".`)
}
