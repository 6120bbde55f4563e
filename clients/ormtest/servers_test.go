//go:build integration && linux

package ormtest

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// The names of the databases that each runner is given, besides those of releasedSchemas.
const (
	direct           = "direct"
	pooler           = "pooler"       // direct, through PgBouncer in transaction mode
	serializable     = "serializable" // direct, with SERIALIZABLE as the default isolation level
	noGuard          = "no-guard"     // was installed without a table
	reinstalled      = "reinstalled"  // a released installer ran after the current one
	replicated       = "replicated"   // has a synchronous standby
	replicatedSerial = "replicated-serializable"
	noStandby        = "no-standby" // waits for a standby that never comes, and hides warnings
)

const roles = `
CREATE ROLE app LOGIN;
CREATE ROLE serial LOGIN IN ROLE app;
CREATE ROLE tenant ROLE app;
ALTER ROLE app SET synchronous_commit = on;
ALTER ROLE serial SET default_transaction_isolation = serializable`

const tables = `
CREATE TABLE guarded (id text PRIMARY KEY);
CREATE TABLE plain (id text PRIMARY KEY);
CREATE TABLE second (id text PRIMARY KEY);
CREATE TABLE deferred (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)`

const grants = `
GRANT SELECT, INSERT ON plain TO tenant;
GRANT USAGE ON SCHEMA holdfast TO app;
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast, public TO app`

// servers are shared by all rows.
type servers struct {
	endpoints string
	locks     *cluster.Client
	released  map[string]string // see releasedSchemas

	single, replicated, noStandby *pgtest.Cluster
	pooler                        string // the address of single's PgBouncer
}

func startServers(t *testing.T) *servers {
	// Only the role app waits for standbys, so that the test's own statements do not.
	const local, synchronous = "synchronous_commit=local", "synchronous_standby_names=*"
	s := &servers{
		single:     startPostgres(t, "max_connections=500"),
		released:   releasedSchemas(t),
		replicated: startPostgres(t, local, synchronous),
		noStandby:  startPostgres(t, local, synchronous, "client_min_messages=error"),
	}
	standby := must(s.replicated.StartReplica())(t)
	t.Cleanup(func() { _ = standby.Stop() })
	s.pooler = s.single.TransactionPooler(t, "app")
	s.endpoints, s.locks = startLockService(t)
	return s
}

func startPostgres(t *testing.T, options ...string) *pgtest.Cluster {
	c := must(pgtest.Start(options...))(t)
	t.Cleanup(func() { _ = c.Stop() })
	must(testutil.OpenDB(t, "pgx", c.DSN("postgres")).Exec(roles))(t)
	return c
}

// A database belongs to one row.
type database struct {
	url   string  // for the runner
	admin *sql.DB // as the superuser
}

// createDatabases guards the table "guarded" by lock, and the table "second" by secondLock.
func (s *servers) createDatabases(t *testing.T, lock, secondLock string) map[string]database {
	install := must(sqlgate.GuardTableSQL(sqlgate.Config{Lock: lock}, "guarded"))(t) +
		must(sqlgate.GuardTableSQL(sqlgate.Config{Lock: secondLock}, "second"))(t)
	main := createDatabase(t, s.single, install)
	withStandby := createDatabase(t, s.replicated, install)
	databases := map[string]database{
		direct:           main,
		pooler:           {strings.Replace(main.url, fmt.Sprint("127.0.0.1:", s.single.Port()), s.pooler, 1), main.admin},
		serializable:     {strings.Replace(main.url, "app@", "serial@", 1), main.admin},
		noGuard:          createDatabase(t, s.single, must(sqlgate.InstallSQL(sqlgate.Config{}))(t)),
		reinstalled:      createDatabase(t, s.single, install+forLock(s.released[lastWithoutFence], lock)),
		replicated:       withStandby,
		replicatedSerial: {strings.Replace(withStandby.url, "app@", "serial@", 1), withStandby.admin},
		noStandby:        createDatabase(t, s.noStandby, install),
	}
	for name, script := range s.released {
		if needsUpgrade(script) {
			script += must(sqlgate.InstallSQL(sqlgate.Config{}))(t)
		}
		databases[name] = createDatabase(t, s.single, forLock(script, lock))
	}
	return databases
}

func createDatabase(t *testing.T, c *pgtest.Cluster, install string) database {
	admin := testutil.OpenDB(t, "pgx", c.Database(t))
	for _, script := range []string{tables, install, grants} {
		must(admin.Exec(script))(t)
	}
	var name string
	check(t, admin.QueryRow(`SELECT current_database()`).Scan(&name))
	return database{strings.Replace(c.TCP(name), "postgres@", "app@", 1), admin}
}

// runnerTransactions selects the runner's sessions that are in a transaction.
const runnerTransactions = ` FROM pg_stat_activity
WHERE datname = current_database() AND usename IN ('app', 'serial') AND state <> 'idle'`

func (d database) awaitNoTransaction(t *testing.T) {
	t.Helper()
	testwait.Until(t, "the end of the runner's transactions", func() bool {
		// The sleep keeps a wait for the idle limit from occupying a processor.
		return must(must(d.admin.Exec(`SELECT pg_sleep(0.03)`+runnerTransactions))(t).RowsAffected())(t) == 0
	})
}

// awaitWait returns once a statement of the runner waits for the given event.
func (d database) awaitWait(t *testing.T, event string) {
	t.Helper()
	testwait.Until(t, "the wait event "+event, func() bool {
		return must(must(d.admin.Exec(`SELECT`+runnerTransactions+` AND wait_event = $1`, event))(t).RowsAffected())(t) > 0
	})
}

func (d database) advisoryLocks(t *testing.T) (count int) {
	check(t, d.admin.QueryRow(`SELECT count(*) FROM pg_locks JOIN pg_database AS d ON d.oid = database
WHERE locktype = 'advisory' AND datname = current_database()`).Scan(&count))
	return count
}

// takeRows returns the committed IDs of both tables in order, and deletes the rows.
func (d database) takeRows(t *testing.T) (ids string) {
	check(t, d.admin.QueryRow(`SELECT coalesce(string_agg(id, ' ' ORDER BY id), '') FROM (TABLE guarded UNION ALL TABLE plain) AS rows`).Scan(&ids))
	if ids != "" {
		must(d.admin.Exec(`DO $$
DECLARE
	guard name;
BEGIN
	ALTER TABLE guarded DISABLE TRIGGER USER;
	DELETE FROM guarded;
	DELETE FROM plain;
	FOR guard IN SELECT tgname FROM pg_trigger WHERE tgrelid = 'guarded'::regclass LOOP
		EXECUTE format('ALTER TABLE guarded ENABLE ALWAYS TRIGGER %I', guard);
	END LOOP;
END $$`))(t)
	}
	return ids
}

// cancelStandbyWaits cancels every commit's wait for the standbys until the test ends.
// It signals each commit once, because a second signal could hit the next statement.
// Once terminate is set, it ends the session instead.
func (d database) cancelStandbyWaits(t *testing.T, terminate *atomic.Bool) {
	const cancel = `SELECT coalesce(string_agg(backend_xid || ' ', '')
	FILTER (WHERE CASE WHEN $2 THEN pg_terminate_backend(pid) ELSE pg_cancel_backend(pid) END), '')
FROM pg_stat_activity
WHERE datname = current_database() AND wait_event = 'SyncRep' AND backend_xid::text <> ALL (string_to_array($1, ' '))`
	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan struct{})
	t.Cleanup(func() {
		stop()
		<-stopped
	})
	go func() {
		defer close(stopped)
		ticks := time.Tick(100 * time.Millisecond)
		for cancelled := ""; ctx.Err() == nil; <-ticks {
			var more string
			if err := d.admin.QueryRow(cancel, cancelled, terminate.Load()).Scan(&more); err != nil {
				t.Error(err)
				return
			}
			cancelled += more
		}
	}()
}
