//go:build integration

package pglock_test

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/faultproxy"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

const callers = 64

// A countedDatabase counts the transactions that call the engine's functions.
type countedDatabase struct {
	address string  // for lockers
	db      *sql.DB // an operator's
	commits atomic.Int64
	loses   atomic.Int32 // how many batches are yet to lose their answer
}

func newCountedDatabase(t *testing.T) *countedDatabase {
	d := &countedDatabase{}
	target := fmt.Sprint("127.0.0.1:", pgtest.Shared(t).Port())
	d.address = throughFilter(t, target, func(conn *faultproxy.Conn) faultproxy.Filter {
		var isDoomed atomic.Bool
		return func(_ faultproxy.Direction, data []byte) []byte {
			if isDoomed.Load() && bytes.Contains(data, []byte("SELECT 1\x00")) {
				conn.Close()
				return nil
			}
			if bytes.Contains(data, []byte("200ms")) && d.loses.Add(-1) >= 0 {
				isDoomed.Store(true)
			}
			d.commits.Add(int64(bytes.Count(data, []byte(`[{"action"`))))
			return data
		}
	})
	name := strings.TrimSuffix(path.Base(d.address), "?sslmode=disable")
	d.db = testutil.OpenDB(t, "pgx", pgtest.Shared(t).DSN(name))
	return d
}

// together calls do for each round of each caller.
func together(t *testing.T, rounds int, do func(caller, round int) error) {
	var group sync.WaitGroup
	for caller := range callers {
		group.Go(func() {
			for round := range rounds {
				if err := do(caller, round); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	group.Wait()
}

func runKey(ctx context.Context, l *holdfast.FencedLocker, lock string, key int) error {
	var runs int
	_, err := l.RunOnceFor(ctx, lock, fmt.Sprint(key), func(context.Context, *holdfast.Grant) error {
		runs++
		return nil
	})
	if err == nil && runs != 1 {
		return fmt.Errorf("key %d of %s ran %d times", key, lock, runs)
	}
	return err
}

// Each call had a transaction of its own.
func TestConcurrentCallsShareTransactions(t *testing.T) {
	t.Parallel()
	d := newCountedDatabase(t)
	l := connect(t, d.address, patient)
	permit := option(t, cluster.AcquireOptions{Limit: callers})
	const rounds = 10
	for _, use := range []struct {
		name  string
		calls int64
		do    func(lock string, round int) error
	}{
		{"locks", 2, func(lock string, _ int) error { return l.Run(t.Context(), lock, succeed) }},
		{"permits", 2, func(string, int) error { return l.Run(t.Context(), "api", succeed, permit) }},
		{"jobs", 3, func(lock string, round int) error { return runKey(t.Context(), l, lock, round) }},
	} {
		before := d.commits.Load()
		together(t, rounds, func(caller, round int) error { return use.do(fmt.Sprint("büro/", caller), round) })
		commits, calls := d.commits.Load()-before, use.calls*callers*rounds
		t.Logf("%s: %d calls took %d commits", use.name, calls, commits)
		if commits == 0 || commits > calls/4 {
			t.Errorf("%s: too many commits", use.name)
		}
	}
}

// Batches lock the same rows, and each mixes exclusive requests with those for a permit.
func TestBatchesOfSeveralClientsExcludeEachOther(t *testing.T) {
	t.Parallel()
	d := newCountedDatabase(t)
	lockers := []*holdfast.FencedLocker{connect(t, d.address, patient), connect(t, d.address, patient)}
	var holders [24]atomic.Int32
	together(t, 10, func(caller, round int) error {
		i := (caller*7 + round*round) % len(holders)
		limit := 1 + i%2
		return lockers[caller%2].Run(t.Context(), fmt.Sprint(i), func(_ context.Context, g *holdfast.Grant) error {
			defer holders[i].Add(-1)
			if n := holders[i].Add(1); int(n) > limit || g.Token().Lock != fmt.Sprint(i) {
				return fmt.Errorf("lock %d has %d holders, and the token %v", i, n, g.Token())
			}
			return d.db.PingContext(t.Context())
		}, option(t, cluster.AcquireOptions{Limit: uint32(limit)}))
	})
}

// The calls for one row filled the pool, and a batch with one of them would keep all its calls waiting.
func TestLockedRowDelaysOnlyItsOwnCalls(t *testing.T) {
	t.Parallel()
	d := newCountedDatabase(t)
	var renewals atomic.Int32
	o := patient
	o.KeepaliveInterval = 50 * time.Millisecond
	o.CallTimeout = time.Minute
	o.OnPulse = func(p holdfast.PulseInfo) {
		if p.Err == nil {
			renewals.Add(1)
		}
	}
	l := connect(t, d.address, o)
	testutil.Check(t, l.Run(t.Context(), "stuck", succeed))
	blocker := testutil.Must(d.db.Begin())(t)
	defer blocker.Rollback()
	testutil.Must(blocker.Exec(`SELECT pg_advisory_xact_lock(holdfast.holdfast_mutex('stuck'))`))(t)

	stuck := make(chan error, callers)
	together(t, 10, func(caller, round int) error {
		if round == 2 {
			go func() { stuck <- l.Run(context.Background(), "stuck", succeed) }()
		}
		return l.Run(t.Context(), fmt.Sprint(caller), succeed)
	})
	before := renewals.Load()
	testwait.Until(t, "keepalives", func() bool { return renewals.Load() > before+2 })
	const waiting = `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'`
	testwait.Until(t, "one connection that waits", func() bool { return number(t, d.db, waiting) == 1 })
	testutil.Check(t, blocker.Rollback())
	for range callers {
		testutil.Check(t, <-stuck)
	}
}

// The repeated cancellations of a locked row's waiters filled the connections of all releases.
func TestCancellationsOnALockedRowFailNoOtherRelease(t *testing.T) {
	t.Parallel()
	w := direct(t)
	w.clients.SetMaxOpenConns(10)
	e := w.Driver(t)
	defer e.Close()
	s := testutil.Must(e.Open(t.Context(), driver.OpenRequest{TTL: time.Hour}))(t)
	acquire := func(lane uint32, lock string) error {
		_, err := s.Acquire(t.Context(), driver.AcquireRequest{
			ID: driver.RequestID{Lane: lane, N: 1}, Lock: lock, Terms: driver.Terms{Shared: true},
		})
		return err
	}
	const readers = 10
	for lane := range uint32(readers) {
		testutil.Check(t, acquire(lane, "stuck"))
	}
	testutil.Check(t, acquire(readers, "other"))
	blocker := testutil.Must(w.db.Begin())(t)
	defer blocker.Rollback()
	testutil.Must(blocker.Exec(`SELECT pg_advisory_xact_lock(holdfast.holdfast_mutex('stuck'))`))(t)

	done := make(chan error, readers)
	ended, end := context.WithCancel(t.Context())
	end()
	patiently, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	for lane := range uint32(readers) {
		id := driver.RequestID{Lane: lane, N: 1}
		if s.Cancel(ended, id) == nil {
			t.Fatal("a cancellation has passed the locked row")
		}
		go func() { done <- s.Cancel(patiently, id) }()
	}
	const waiting = `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'`
	testwait.Until(t, "one connection that waits", func() bool { return number(t, w.db, waiting) == 1 })
	soon, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
	defer cancel()
	testutil.Check(t, s.Cancel(soon, driver.RequestID{Lane: readers, N: 1}))
	testutil.Check(t, blocker.Rollback())
	for range readers {
		testutil.Check(t, <-done)
	}
}

func TestRefusedCallFailsNoOtherOfItsBatch(t *testing.T) {
	t.Parallel()
	d := newCountedDatabase(t)
	l := connect(t, d.address, patient)
	statements(t, d.db, "holdfast")(`ALTER TABLE @.holdfast_request ADD CHECK (lock <> '7')`)
	together(t, 5, func(caller, _ int) error {
		err := l.Run(t.Context(), fmt.Sprint(caller), succeed)
		if (err != nil) != (caller == 7) {
			return fmt.Errorf("caller %d got %v", caller, err)
		}
		return nil
	})
}

func TestBatchWithALostAnswerRunsEachKeyOnce(t *testing.T) {
	t.Parallel()
	d := newCountedDatabase(t)
	l := connect(t, d.address, patient)
	const rounds = 5
	d.loses.Store(6)
	together(t, rounds, func(caller, round int) error { return runKey(t.Context(), l, fmt.Sprint(caller), round) })
	succeeded := number(t, d.db, `SELECT count(*) FROM @.holdfast_outcome WHERE outcome = 'succeeded' AND attempt = 1`)
	if succeeded != callers*rounds || d.loses.Load() > 0 {
		t.Errorf("%d runs have succeeded, and %d answers are yet to be lost", succeeded, d.loses.Load())
	}
}

func TestCancelledCallsOfBatchesHoldNothing(t *testing.T) {
	t.Parallel()
	d := newCountedDatabase(t)
	l := connect(t, d.address, patient)
	testutil.Check(t, l.Run(t.Context(), "first", succeed))
	together(t, 10, func(caller, round int) error {
		if caller%2 == 0 {
			return l.Run(t.Context(), fmt.Sprint(caller), succeed)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(round+1)*time.Millisecond)
		defer cancel()
		_ = l.Run(ctx, fmt.Sprint(caller), succeed) // it may have been quick enough
		return nil
	})
	const live = `SELECT count(*) FROM @.holdfast_request WHERE state IN ('waiting', 'held')`
	testwait.Until(t, "the end of all requests", func() bool { return number(t, d.db, live) == 0 })
}

// PostgreSQL reports success for a commit whose wait for the standby is canceled.
func TestCanceledStandbyWaitOfABatchIsNoSuccess(t *testing.T) {
	t.Parallel()
	f := newFragile(t)
	run := statements(t, f.db, "")
	e := f.Driver(t)
	defer e.Close()
	s := testutil.Must(e.Open(t.Context(), driver.OpenRequest{TTL: time.Hour}))(t)
	run(`ALTER SYSTEM SET synchronous_standby_names = 'gone'`)
	f.StopAll(t)
	f.StartAll(t)
	testwait.Until(t, "new connections", func() bool { return f.db.Ping() == nil && f.clients.Ping() == nil })
	run(`CHECKPOINT`) // the checkpointer publishes the setting

	done := make(chan error, callers)
	for lane := range uint32(callers) {
		go func() {
			request := driver.AcquireRequest{ID: driver.RequestID{Lane: lane, N: 1}, Lock: fmt.Sprint(lane)}
			_, err := s.Acquire(t.Context(), request)
			done <- err
		}()
	}
	testwait.Until(t, "the end of the calls", func() bool {
		run(`SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`)
		return len(done) == callers
	})
	for range callers {
		if err := <-done; driver.KindOf(err) != driver.Unavailable || driver.OutcomeOf(err) != driver.Unknown {
			t.Errorf("got %v, want an unknown outcome", err)
		}
	}
}

// A transaction logs at most ten records, which must not hide the failures of a batch.
func TestEachFailedRunOfABatchIsLogged(t *testing.T) {
	t.Parallel()
	d := newCountedDatabase(t)
	l := connect(t, d.address, patient)
	var working sync.WaitGroup
	working.Add(callers)
	together(t, 1, func(caller, _ int) error {
		lock := fmt.Sprint(caller)
		_, _ = l.RunOnceFor(t.Context(), lock, "doomed-in-a-batch", func(context.Context, *holdfast.Grant) error {
			working.Done()
			working.Wait()
			return errors.New("failed")
		})
		return nil
	})
	testwait.Until(t, "all records", func() bool {
		return strings.Count(pgtest.Shared(t).Log(), `"key":"doomed-in-a-batch"`) >= callers
	})
}

// A waitCounter counts the warnings of callers that begin to await an outcome.
type waitCounter struct{ atomic.Int64 }

func (c *waitCounter) Write(record []byte) (int, error) {
	c.Add(int64(bytes.Count(record, []byte("waiting for the outcome"))))
	return len(record), nil
}

// Each duplicate made a request to learn that its key is running, and another to learn the outcome.
func TestDuplicatesShareTheirRequests(t *testing.T) {
	t.Parallel()
	const duplicates = 1000
	d := newCountedDatabase(t)
	var waits waitCounter
	o := patient
	o.Logger = slog.New(slog.NewTextHandler(&waits, nil))
	l := connect(t, d.address, o)
	var group sync.WaitGroup
	runner := connect(t, d.address, patient)
	_, err := runner.RunOnceFor(t.Context(), "job", "monday", func(context.Context, *holdfast.Grant) error {
		for range duplicates {
			group.Go(func() {
				_, err := l.RunOnceFor(t.Context(), "job", "monday", func(context.Context, *holdfast.Grant) error {
					return errors.New("the key ran twice")
				}, holdfast.WaitAtMost(time.Hour))
				if err != nil {
					t.Error(err)
				}
			})
		}
		testwait.Until(t, "all duplicates", func() bool { return waits.Load() == duplicates })
		return nil
	})
	testutil.Check(t, err)
	group.Wait()
	if commits := d.commits.Load(); commits > duplicates/5 {
		t.Errorf("%d duplicates took %d commits", duplicates, commits)
	}
}
