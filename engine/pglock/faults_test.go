//go:build integration

package pglock_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testwait"
)

const ttl = 4 * time.Second

// newFaultLocker makes a client that is closed before its pool is.
func newFaultLocker(t *testing.T, db *sql.DB) *holdfast.FencedLocker {
	t.Helper()
	l, err := pglock.New(t.Context(), db, &pglock.Options{Options: holdfast.Options{TTL: ttl, OpenTimeout: time.Minute}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = lockertest.Close(l) }) // the server may be gone
	return l
}

func acquire(t *testing.T, l *holdfast.FencedLocker) *holdfast.Grant {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	g, err := l.Acquire(ctx, "lock")
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// release waits for the confirmation, which may take longer than one call waits for it.
func release(t *testing.T, g *holdfast.Grant) {
	t.Helper()
	var err error
	testwait.Until(t, "the release", func() bool {
		err = g.Release(t.Context())
		return !errors.Is(err, holdfast.ErrReleasePending)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// statements returns what executes statements, in which @ stands for name.
func statements(t *testing.T, db *sql.DB, name string) func(texts ...string) {
	return func(texts ...string) {
		t.Helper()
		for _, text := range texts {
			if _, err := db.Exec(strings.ReplaceAll(text, "@", name)); err != nil {
				t.Fatalf("%s: %v", text, err)
			}
		}
	}
}

// held fails the test if the grant is lost within d.
func held(t *testing.T, g *holdfast.Grant, d time.Duration) {
	t.Helper()
	select {
	case <-g.Context().Done():
		t.Fatalf("lost: %v", context.Cause(g.Context()))
	case <-time.After(d):
	}
}

// TestCasebookC73_SessionOfTheDatabaseDies: a lease does not hang on a database
// session; when the line falls silent the holder knows in time. It runs alone, because
// the holder must replace all of its connections within a short lease.
func TestCasebookC73_SessionOfTheDatabaseDies(t *testing.T) {
	c := pgtest.Shared(t)
	dsn := c.Database(t)
	operator := open(t, dsn)
	p := drivertest.NewProxy(t, fmt.Sprintf("127.0.0.1:%d", c.Port()))
	through := open(t, fmt.Sprintf("postgres://postgres@%s/%s", p.Addr(), database(t, operator)))
	holder, waiter := newFaultLocker(t, through), newFaultLocker(t, open(t, dsn))
	g := acquire(t, holder)
	next := make(chan *holdfast.Grant, 1)
	go func() {
		g, err := waiter.Acquire(t.Context(), "lock")
		if err != nil {
			t.Error(err)
		}
		next <- g
	}()
	for range 3 {
		if _, err := operator.Exec(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()`); err != nil {
			t.Fatal(err)
		}
		held(t, g, ttl/2)
	}
	p.Cut()
	<-g.Context().Done()
	lost := time.Now()
	if !errors.Is(g.Err(), holdfast.ErrLost) {
		t.Errorf("the line is silent, and the grant's error is %v", g.Err())
	}
	if left := <-next; left == nil || left.Token().Number <= g.Token().Number || time.Now().Before(lost) {
		t.Errorf("after the loss of %v the waiter got %v", g.Token(), left)
	}
	p.Restore()
}

func database(t testing.TB, db *sql.DB) (name string) {
	t.Helper()
	if err := db.QueryRow(`SELECT current_database()`).Scan(&name); err != nil {
		t.Fatal(err)
	}
	return name
}

// TestCasebookC74_PoolRetiresConnections: no connection carries a lock.
func TestCasebookC74_PoolRetiresConnections(t *testing.T) {
	t.Parallel()
	db := open(t, pgtest.Shared(t).Database(t))
	db.SetConnMaxLifetime(ttl / 20)
	g := acquire(t, newFaultLocker(t, db))
	held(t, g, 3*ttl)
	if n := db.Stats().MaxLifetimeClosed; n < 3 {
		t.Errorf("%d connections were retired: the test tests nothing", n)
	}
	release(t, g)
}

// When the clock was set back, a dead holder was heard of in the future.
func TestClockSetBack(t *testing.T) {
	t.Parallel()
	db := open(t, pgtest.Shared(t).Database(t))
	e, err := pglock.Engine(t.Context(), db, "")
	if err != nil {
		t.Fatal(err)
	}
	link := drivertest.NewFencedLink(e)
	dead, err := holdfast.NewFencedLocker(link, &holdfast.Options{TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	g := acquire(t, dead)
	link.Cut()
	if _, err := db.Exec(`UPDATE holdfast.holdfast_session SET heard = heard + interval '1 hour'`); err != nil {
		t.Fatal(err)
	}
	next := acquire(t, newFaultLocker(t, db)) // within a minute
	if next.Token().Number <= g.Token().Number || g.State() != holdfast.StateLost {
		t.Errorf("%v follows %v, which is %v", next.Token(), g.Token(), g.State())
	}
	link.Heal()
	if err := lockertest.Close(dead); err != nil {
		t.Error(err)
	}
}

// A fail-over raises the base, and a standby is refused until it is promoted.
func TestFailover(t *testing.T) {
	t.Parallel()
	f := newFragile(t)
	l := newFaultLocker(t, f.clients)
	first := acquire(t, l)
	release(t, first)
	f.StopAll(t)
	f.start(t, f.c.RunAsStandby)
	_, err := pglock.New(t.Context(), f.clients, nil)
	for lines := 0; lines < 20 && err != nil && !errors.Is(err, holdfast.ErrInvalid); lines++ {
		_, err = pglock.New(t.Context(), f.clients, nil) // the pool has lines to the server that was stopped
	}
	if !errors.Is(err, holdfast.ErrInvalid) || !strings.Contains(err.Error(), "primary") {
		t.Errorf("a standby was taken: %v", err)
	}
	if _, err := f.db.Exec(`SELECT pg_promote()`); err != nil {
		t.Fatal(err)
	}
	one, two := first.Token(), acquire(t, l).Token()
	if two.Number <= one.Number+1000 || two.Domain != one.Domain || two.Incarnation == one.Incarnation {
		t.Errorf("a fail-over has not raised the base: %v, %v", one, two)
	}
}

// A fail-over without synchronous replication can forget a grant and keep its
// session: then the holder must stop, though its keepalives are answered.
func TestForgottenGrant(t *testing.T) {
	t.Parallel()
	db := open(t, pgtest.Shared(t).Database(t))
	l := newFaultLocker(t, db)
	g := acquire(t, l)
	if _, err := db.Exec(`DELETE FROM holdfast.holdfast_request WHERE state = 'held'`); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "the loss", func() bool { return g.Err() != nil })
	var lost *holdfast.Lost
	if !errors.As(g.Err(), &lost) || lost.Cause != holdfast.CauseRevoked {
		t.Errorf("the grant is gone, and its error is %v", g.Err())
	}
	if next := acquire(t, l); next.Token().Number <= g.Token().Number {
		t.Errorf("%v follows %v", next.Token(), g.Token())
	}
}

// A fail-over can forget a release too: then nobody knows the grant but the
// database, which gives it up when the session is next heard of.
func TestForgottenRelease(t *testing.T) {
	t.Parallel()
	db := open(t, pgtest.Shared(t).Database(t))
	l := newFaultLocker(t, db)
	other, err := l.Acquire(t.Context(), "other") // the session lives on
	if err != nil {
		t.Fatal(err)
	}
	loseRelease(t, db, acquire(t, l))
	acquire(t, newFaultLocker(t, db))
	if other.State() == holdfast.StateLost {
		t.Errorf("another grant of the session was lost: %v", other.Cause())
	}
}

// A backup that is restored twice begins above all numbers both times.
//
// Incrementing the dump's epoch would give the same epoch twice.
func TestTwoRestores(t *testing.T) {
	t.Parallel()
	db := open(t, pgtest.Shared(t).Database(t))
	last := uint64(0)
	next := func() {
		t.Helper()
		g := acquire(t, newFaultLocker(t, db))
		if n := g.Token().Number; n <= last {
			t.Errorf("token %d after %d", n, last)
		}
		last = g.Token().Number
		release(t, g)
	}
	next()
	for range 3 { // to before the first lock
		if _, err := db.Exec(`UPDATE holdfast.holdfast_epoch SET base = 0, raised_at = 0, home = '';
SELECT setval('holdfast.holdfast_token', 1)`); err != nil {
			t.Fatal(err)
		}
		next()
		next()
	}
}

// A server that refuses logins for a moment says nothing of a request that it knows.
func TestRefusedLogin(t *testing.T) {
	t.Parallel()
	dsn := pgtest.Shared(t).Database(t)
	db := open(t, dsn)
	name := database(t, db)
	run := statements(t, db, name)
	holder, third := newFaultLocker(t, db), newFaultLocker(t, db)
	g := acquire(t, holder)
	run(`CREATE ROLE @_waiter LOGIN`, `GRANT USAGE ON SCHEMA holdfast TO @_waiter`,
		`GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO @_waiter`,
		`GRANT UPDATE ON SEQUENCE holdfast.holdfast_token TO @_waiter`)
	pool := open(t, strings.Replace(dsn, "postgres@", name+"_waiter@", 1))
	pool.SetMaxIdleConns(-1) // each call logs in
	waiter := newFaultLocker(t, pool)
	other, err := waiter.Acquire(t.Context(), "other") // the session lives on
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ended, queued := make(chan error, 1), make(chan struct{}, 1)
	go func() {
		g, err := waiter.Acquire(ctx, "lock", holdfast.Queued(queued))
		if err == nil {
			err = g.Release(context.Background())
		}
		ended <- err
	}()
	<-queued
	run(`ALTER ROLE @_waiter NOLOGIN`)
	held(t, other, ttl/4) // it looks at its request meanwhile, or a keepalive is refused
	run(`ALTER ROLE @_waiter LOGIN`)
	release(t, g)
	acquire(t, third)
	<-ended
	if other.State() == holdfast.StateLost {
		t.Errorf("another grant of the session was lost: %v", other.Cause())
	}
}

// An acquire that was given up and cancelled may still come to its lock, after the
// next one on its lane has removed the mark of the cancel.
func TestLateAcquire(t *testing.T) {
	t.Parallel()
	db := open(t, pgtest.Shared(t).Database(t))
	e, err := pglock.Engine(t.Context(), db, "")
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	s, err := e.Open(t.Context(), driver.OpenRequest{TTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	begin := func(text string) *sql.Tx {
		t.Helper()
		tx, err := db.Begin()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = tx.Rollback() })
		if _, err := tx.Exec(text); err != nil {
			t.Fatal(err)
		}
		return tx
	}
	count := func(of string) (n int) {
		if err := db.QueryRow(`SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid() AND ` + of).Scan(&n); err != nil {
			t.Error(err)
		}
		return n
	}
	busy := begin(`SELECT pg_advisory_xact_lock(holdfast.holdfast_mutex('a'))`)
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	one := driver.RequestID{N: 1}
	if _, err := s.Acquire(ctx, driver.AcquireRequest{ID: one, Lock: "a"}); err == nil {
		t.Fatal("a lock was given whose mutex was locked")
	}
	// Without the lock's name, the cancellation does not queue behind its request.
	statements(t, db, "holdfast")(`SELECT @.holdfast_release(id, 0, 1, NULL) FROM @.holdfast_session`)
	next := begin(`SELECT holdfast.holdfast_acquire(id, 0, 2, 'b', false) FROM holdfast.holdfast_session`)
	if err := busy.Commit(); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "the late acquire waits for the next one, or was ended", func() bool { return count(`wait_event = 'transactionid'`) > 0 || count(`state = 'active'`) == 0 })
	if err := next.Commit(); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "the late acquire has ended", func() bool { return count(`state = 'active'`) == 0 })
	var held int
	if err := db.QueryRow(`SELECT count(*) FROM holdfast.holdfast_request WHERE n = 1`).Scan(&held); err != nil || held != 0 {
		t.Errorf("the cancelled request holds or waits (%v)", err)
	}
}

// While no standby has a grant, nobody is told that it holds: the standby may be
// promoted, and would give the lock to somebody else.
//
// PostgreSQL keeps an unreplicated commit when its client leaves, and a retry that
// only reads would not wait for the standby.
func TestGrantWaitsForTheStandby(t *testing.T) {
	t.Parallel()
	f := newFragile(t)
	l, err := pglock.New(t.Context(), f.clients, nil) // its lease outlives some tries
	if err != nil {
		t.Fatal(err)
	}
	defer lockertest.Close(l)
	warm, err := l.Acquire(t.Context(), "warm")
	if err != nil {
		t.Fatal(err)
	}
	defer warm.Release(context.Background())
	if _, err := f.db.Exec(`ALTER SYSTEM SET synchronous_standby_names = 'gone'`); err != nil {
		t.Fatal(err)
	}
	if _, err := f.db.Exec(`SELECT pg_reload_conf()`); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "the server waits for a standby", func() (waits bool) {
		done := make(chan error, 1)
		go func() {
			_, err := f.db.ExecContext(t.Context(), `SELECT pg_logical_emit_message(true, 'test', '')`) // writes to the log, and nothing else
			done <- err
		}()
		testwait.Until(t, "the commit ends or waits", func() bool {
			err := f.db.QueryRow(`SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep'`).Scan(&waits)
			return err == nil && (waits || len(done) > 0)
		})
		return waits
	})
	ctx, cancel := context.WithTimeout(t.Context(), holdfast.DefaultTTL-time.Second)
	defer cancel()
	if g, err := l.Acquire(ctx, "lock"); err == nil {
		t.Errorf("%v was handed out, which no standby has", g.Token())
	}
	for _, text := range []string{`ALTER SYSTEM RESET synchronous_standby_names`, `SELECT pg_reload_conf()`} {
		if _, err := f.db.Exec(text); err != nil {
			t.Error(err)
		}
	}
}

// The rights that the documentation names are enough.
func TestRights(t *testing.T) {
	t.Parallel()
	dsn := pgtest.Shared(t).Database(t)
	db := open(t, dsn)
	name := database(t, db)
	run := statements(t, db, name)
	as := func(role string) *sql.DB {
		return open(t, strings.Replace(dsn, "postgres@", name+role+"@", 1))
	}
	run(`CREATE ROLE @_owner LOGIN`, `CREATE ROLE @_user LOGIN`)
	if _, err := pglock.New(t.Context(), as("_owner"), nil); err == nil || !strings.Contains(err.Error(), "run: holdfast engine install --job-role "+name+"_owner") {
		t.Errorf("without the right to create: %v", err)
	}
	run(`GRANT CREATE ON DATABASE @ TO @_owner`)
	release(t, acquire(t, newFaultLocker(t, as("_owner"))))
	run(`GRANT USAGE ON SCHEMA holdfast TO @_user`, `GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO @_user`,
		`GRANT UPDATE ON SEQUENCE holdfast.holdfast_token TO @_user`)
	release(t, acquire(t, newFaultLocker(t, as("_user"))))
}

// Somebody's transaction holds the row of a lock that many want: their calls hang,
// and hold connections. Who has another lock keeps it, and can release it.
func TestKeepalivesHaveConnections(t *testing.T) {
	t.Parallel()
	dsn := pgtest.Shared(t).Database(t)
	operator, db := open(t, dsn), open(t, dsn)
	db.SetMaxOpenConns(4)
	l := newFaultLocker(t, db)
	wanted := acquire(t, l)
	other, err := l.Acquire(t.Context(), "other")
	if err != nil {
		t.Fatal(err)
	}
	tx, err := operator.Begin()
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	if _, err := tx.Exec(`SELECT pg_advisory_xact_lock(holdfast.holdfast_mutex('lock'))`); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	for range 20 { // another program's
		c := newFaultLocker(t, db)
		all.Go(func() {
			if _, err := c.Acquire(ctx, "lock"); !errors.Is(err, context.Canceled) {
				t.Errorf("acquire: %v", err)
			}
		})
	}
	held(t, other, 3*ttl)
	held(t, wanted, 0)
	if err := other.Release(t.Context()); err != nil {
		t.Error(err)
	}
}
