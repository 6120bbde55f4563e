//go:build integration && linux

package ormtest

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// The names of the databases that each runner is given.
const (
	direct       = "direct"
	pooler       = "pooler"       // direct, through PgBouncer in transaction mode
	serializable = "serializable" // direct, with SERIALIZABLE as the default isolation level
	oldGuard     = "old-guard"    // has the first release's guard, whose holdfast_carry queues no check
	replicated   = "replicated"   // has a synchronous standby
	noStandby    = "no-standby"   // waits for a standby that never comes, and hides warnings
)

const roles = `
CREATE ROLE app LOGIN;
CREATE ROLE serial LOGIN IN ROLE app;
ALTER ROLE app SET synchronous_commit = on;
ALTER ROLE serial SET default_transaction_isolation = serializable`

const tables = `
CREATE TABLE guarded (id text PRIMARY KEY);
CREATE TABLE plain (id text PRIMARY KEY);
CREATE TABLE second (id text PRIMARY KEY);
CREATE TABLE deferred (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)`

const grants = `
GRANT USAGE ON SCHEMA holdfast TO app;
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast, public TO app`

// servers are shared by all rows.
type servers struct {
	endpoints string
	locks     *cluster.Client

	single, replicated, noStandby *pgtest.Cluster
	pooler                        string // the address of single's PgBouncer
}

func startServers(t *testing.T) *servers {
	// Only the role app waits for standbys, so that the test's own statements do not.
	const local, synchronous = "synchronous_commit=local", "synchronous_standby_names=*"
	s := &servers{
		single:     startPostgres(t),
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
	installOld := strings.Replace(string(must(os.ReadFile("testdata/guard-0cb21a2.sql"))(t)), "'LOCK'", "'"+lock+"'", 1)
	main := createDatabase(t, s.single, install)
	return map[string]database{
		direct:       main,
		pooler:       {strings.Replace(main.url, fmt.Sprint("127.0.0.1:", s.single.Port()), s.pooler, 1), main.admin},
		serializable: {strings.Replace(main.url, "app@", "serial@", 1), main.admin},
		oldGuard:     createDatabase(t, s.single, installOld),
		replicated:   createDatabase(t, s.replicated, install),
		noStandby:    createDatabase(t, s.noStandby, install),
	}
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

// takeRows returns the committed IDs of both tables in order, and deletes the rows.
func (d database) takeRows(t *testing.T) (ids string) {
	check(t, d.admin.QueryRow(`SELECT coalesce(string_agg(id, ' ' ORDER BY id), '') FROM (TABLE guarded UNION ALL TABLE plain) AS rows`).Scan(&ids))
	must(d.admin.Exec(`
ALTER TABLE guarded DISABLE TRIGGER holdfast_guard, DISABLE TRIGGER holdfast_guard_all;
DELETE FROM guarded;
DELETE FROM plain;
ALTER TABLE guarded ENABLE ALWAYS TRIGGER holdfast_guard, ENABLE ALWAYS TRIGGER holdfast_guard_all`))(t)
	return ids
}

// cancelStandbyWaits cancels every commit's wait for the standbys until the test ends.
// It signals each commit once, because a second signal could hit the next statement.
func (d database) cancelStandbyWaits(t *testing.T) {
	const cancel = `SELECT coalesce(string_agg(backend_xid || ' ', '') FILTER (WHERE pg_cancel_backend(pid)), '')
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
			if err := d.admin.QueryRow(cancel, cancelled).Scan(&more); err != nil {
				t.Error(err)
				return
			}
			cancelled += more
		}
	}()
}
