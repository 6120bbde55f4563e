//go:build integration

package pglock_test

import (
	"database/sql"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"holdfast/engine/pglock"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

func TestMain(m *testing.M) {
	testutil.RunInParallel(8) // many wait for leases, but others start servers or apply load
	os.Exit(pgtest.Main(m))
}

// world shows a database to the suites. Its clients share a pool, as the parts
// of a program do: a server needs a while for each new connection.
type world struct {
	db      *sql.DB // an operator's
	clients *sql.DB
}

func open(t testing.TB, dsn string) *sql.DB {
	db := testutil.OpenDB(t, "pgx", dsn)
	db.SetMaxOpenConns(20)
	db.SetMaxIdleConns(20)
	return db
}

func direct(t testing.TB) world {
	c := pgtest.Shared(t)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.Log())
		}
	})
	dsn := c.Database(t)
	return world{open(t, dsn), open(t, dsn)}
}

// pooled has its clients behind a pooler, with a driver that does not know of it.
func pooled(t testing.TB) world {
	w := direct(t)
	dsn := pgtest.Shared(t).Pooler(t, "transaction")(database(t, w.db))
	w.clients = open(t, strings.Replace(dsn, "&default_query_exec_mode=exec", "", 1))
	return w
}

func (w world) Driver(t testing.TB) driver.Fenced {
	t.Helper()
	e, err := pglock.Engine(t.Context(), w.clients, "")
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func (w world) Waiters(t testing.TB, lock string) (n int) {
	t.Helper()
	err := w.db.QueryRow(`SELECT count(*) FROM holdfast.holdfast_request AS r JOIN holdfast.holdfast_session AS s ON s.id = r.session WHERE r.lock = $1 AND r.state = 'waiting' AND r.number IS NULL`, lock).Scan(&n)
	if err != nil {
		t.Error(err)
	}
	return n
}

// Expel ends sessions as their expiry would.
func (w world) Expel(t testing.TB, label string) {
	t.Helper()
	if _, err := w.db.Exec(`UPDATE holdfast.holdfast_session SET ended = now(), end_cause = 'expired'
WHERE label = $1 AND ended IS NULL`, label); err != nil {
		t.Error(err)
	}
}

// plainWorld is the same without tokens.
type plainWorld struct{ world }

func (w plainWorld) Driver(t testing.TB) driver.Driver { return w.world.Driver(t) }

// timing leaves room for a busy machine.
var timing = drivertest.Timing{TTL: 3 * time.Second, Slack: 3 * time.Second}

func TestFenced(t *testing.T) {
	t.Parallel()
	w := direct(t)
	drivertest.Fenced(t, timing, func(testing.TB) drivertest.World { return w })
}

func TestEfficiency(t *testing.T) {
	t.Parallel()
	w := plainWorld{direct(t)}
	drivertest.Efficiency(t, timing, func(testing.TB) drivertest.BasicWorld { return w })
}

// TestCasebookC72_ThroughATransactionPooler: each statement may reach another
// session of the server.
func TestCasebookC72_ThroughATransactionPooler(t *testing.T) {
	t.Parallel()
	w := pooled(t)
	drivertest.Fenced(t, timing, func(testing.TB) drivertest.World { return w })
}

func TestEfficiencyThroughPgBouncer(t *testing.T) {
	t.Parallel()
	w := plainWorld{pooled(t)}
	drivertest.Efficiency(t, timing, func(testing.TB) drivertest.BasicWorld { return w })
}

var claims = drivertest.Claims{
	Engine: "pglock", RunsOn: "PostgreSQL, also through a pooler", Queue: true, Looks: 13, FreeTTLs: 1.1, FreePlus: time.Second,
	Failover: "locks are kept if replication is synchronous",
}

// TestCapabilities measures times, so it does not share the server with the load of other tests.
func TestCapabilities(t *testing.T) {
	c := pgtest.Shared(t)
	name := database(t, direct(t).db)
	line := func(t testing.TB) (driver.Driver, []*drivertest.Proxy) {
		p := drivertest.NewProxy(t, fmt.Sprintf("127.0.0.1:%d", c.Port()))
		return world{clients: open(t, fmt.Sprintf("postgres://postgres@%s/%s", p.Addr(), name))}.Driver(t), []*drivertest.Proxy{p}
	}
	drivertest.Capabilities(t, timing, claims, func(testing.TB) drivertest.Line { return line })
}

// fragile is a server of its own behind an address that stays.
type fragile struct {
	world
	c       *pgtest.Cluster
	p       *drivertest.Proxy
	stopped *bool
}

func newFragile(t testing.TB) fragile {
	c, err := pgtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	p := drivertest.NewProxy(t, fmt.Sprintf("127.0.0.1:%d", c.Port()))
	dsn := "postgres://postgres@" + p.Addr() + "/postgres"
	return fragile{world{open(t, dsn), open(t, dsn)}, c, p, new(bool)}
}

func (f fragile) StopAll(t testing.TB) {
	t.Helper()
	if err := f.c.End(); err != nil {
		t.Fatal(err)
	}
	*f.stopped = true
}

func (f fragile) StartAll(t testing.TB) {
	t.Helper()
	if *f.stopped {
		f.start(t, f.c.Run)
	}
}

func (f fragile) start(t testing.TB, run func() error) {
	t.Helper()
	if err := run(); err != nil {
		t.Fatal(err)
	}
	f.p.Retarget(fmt.Sprintf("127.0.0.1:%d", f.c.Port()))
	*f.stopped = false
}

// StopOne has a standby take over which has all that the dead server had.
func (f fragile) StopOne(t testing.TB) {
	t.Helper()
	f.StopAll(t)
	f.start(t, f.c.RunAsStandby)
	if _, err := f.db.Exec(`SELECT pg_promote()`); err != nil {
		t.Fatal(err)
	}
}

func TestOutages(t *testing.T) {
	t.Parallel()
	drivertest.Outages(t, drivertest.Timing{TTL: 2 * time.Second, Slack: 3 * time.Second}, claims, newFragile(t))
}
