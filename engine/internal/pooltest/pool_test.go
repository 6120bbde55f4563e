package pooltest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"modernc.org/sqlite"

	"holdfast"
	"holdfast/engine/memlock"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/testutil"
)

const poolSize = 4

// A poolFixture is a database behind a small pool, in virtual time.
type poolFixture struct {
	job, holder *holdfast.FencedLocker

	t      *testing.T
	db     *sql.DB
	path   string
	silent atomic.Bool // new connections get no answer
	advice strings.Builder
	others sync.WaitGroup
	began  time.Time
}

func (f *poolFixture) Driver() driver.Driver { return &sqlite.Driver{} }

func (f *poolFixture) Connect(ctx context.Context) (driver.Conn, error) {
	if f.silent.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return f.Driver().Open("file:" + f.path + "?_pragma=journal_mode(WAL)")
}

func withPool(t *testing.T, name string, test func(*testing.T, *poolFixture)) {
	t.Run(name, func(t *testing.T) {
		path := filepath.Join(testutil.MemoryDir(t), "data.db")
		synctest.Test(t, func(t *testing.T) {
			f := &poolFixture{t: t, path: path, began: time.Now()}
			service := memlock.New(nil)
			t.Cleanup(service.Close)
			f.job, f.holder = f.locker(service), f.locker(service)
			f.db = sql.OpenDB(f)
			defer f.db.Close()
			f.db.SetMaxOpenConns(poolSize)
			f.db.SetMaxIdleConns(poolSize)
			defer f.others.Wait()
			test(t, f)
		})
	})
}

func (f *poolFixture) locker(service *memlock.Service) *holdfast.FencedLocker {
	l := testutil.Must(service.Locker(&holdfast.Options{Clock: f.elapsed}))(f.t)
	f.t.Cleanup(func() { _ = l.Close(context.Background()) })
	return l
}

func succeed(context.Context, *holdfast.Grant) error { return nil }

func (f *poolFixture) elapsed() time.Duration { return time.Since(f.began) }

func (f *poolFixture) gate(lock string, bound time.Duration) *sqlgate.Gate {
	log := slog.New(slog.NewTextHandler(&f.advice, nil))
	return testutil.Must(sqlgate.New(f.t.Context(), f.db, sqlgate.Config{Lock: lock, Dialect: sqlgate.SQLite, Bound: bound, Logger: log}))(f.t)
}

// occupy has requests keep the pool full until a time, each with a connection for the length of each.
func (f *poolFixture) occupy(requests int, each, until time.Duration) {
	for range requests {
		f.others.Go(func() {
			for f.elapsed() < until {
				conn, err := f.db.Conn(context.Background())
				if err != nil {
					f.t.Error(err)
					return
				}
				<-time.After(min(each, until-f.elapsed()))
				conn.Close()
			}
		})
	}
	synctest.Wait()
}

func namesThePool(err error) bool {
	return errors.Is(err, fence.ErrUndrained) && strings.Contains(err.Error(), "all 4 connections of its pool")
}

// Arming failed after 3 s, however long the caller was prepared to wait.
func TestArmingWaitsForAFullPool(t *testing.T) {
	const s = time.Second
	wait := holdfast.WaitAtMost
	for name, c := range map[string]struct {
		wait                 holdfast.AcquireOption
		bound, full, givesUp time.Duration
	}{
		"within the wait":  {wait: wait(30 * s), full: 12 * s},
		"a long wait":      {wait: wait(300 * s), full: 200 * s},
		"the wait ends":    {wait: wait(10 * s), full: 100 * s, givesUp: 10 * s},
		"no limit":         {wait: holdfast.Arm(), full: 12 * s},
		"30 s by default":  {wait: holdfast.Arm(), full: 100 * s, givesUp: 30 * s},
		"no wait":          {wait: wait(0), full: 12 * s, givesUp: 3 * s},
		"the user's bound": {wait: wait(30 * s), bound: s, full: 12 * s, givesUp: s},
	} {
		withPool(t, name, func(t *testing.T, f *poolFixture) {
			gate := f.gate("billing", c.bound)
			f.occupy(poolSize, c.full, c.full)
			err := f.holder.Run(t.Context(), "billing", succeed, holdfast.Arm(gate), c.wait)
			if c.givesUp == 0 && (err != nil || f.elapsed() > c.full+2*s) {
				t.Errorf("got %v after %v", err, f.elapsed())
			}
			if c.givesUp > 0 && (!namesThePool(err) || f.elapsed() < c.givesUp || f.elapsed() > c.givesUp+3*s) {
				t.Errorf("got %v after %v, want the pool named after %v", err, f.elapsed(), c.givesUp)
			}
			if n := strings.Count(f.advice.String(), "enlarge the pool"); n != 1 {
				t.Errorf("the advice was logged %d times", n)
			}
		})
	}
}

func TestLockIsKeptOnlyWhileThePoolServesOthers(t *testing.T) {
	const s, lease = time.Second, holdfast.DefaultTTL * 9 / 10
	for name, c := range map[string]struct {
		requests          int
		each, least, most time.Duration
	}{
		"stuck": {poolSize, time.Hour, 3 * s, 3 * s},
		// The pool picks a random waiter, so the gate is unlikely to be served, but may be.
		"serving": {2000, 2 * s, 0, lease},
	} {
		withPool(t, name, func(t *testing.T, f *poolFixture) {
			gate, other := f.gate("billing", 0), f.gate("other", 0)
			f.occupy(c.requests, c.each, 20*s)
			var armed atomic.Bool
			for lock, g := range map[string]*sqlgate.Gate{"billing": gate, "other": other} {
				f.others.Go(func() {
					work := func(context.Context, *holdfast.Grant) error { armed.Store(true); return nil }
					if err := f.holder.Run(t.Context(), lock, work, holdfast.Arm(g)); err != nil {
						t.Error(err)
					}
				})
			}
			synctest.Wait()
			testutil.Check(t, f.job.Run(t.Context(), "billing", succeed))
			if took := f.elapsed(); took < c.least || took > c.most || name == "serving" && took <= 3*s && !armed.Load() {
				t.Errorf("the other host got the lock after %v", took)
			}
		})
	}
}

func TestWaitersThatHoldAllConnectionsAreToldSo(t *testing.T) {
	withPool(t, "four waiters", func(t *testing.T, f *poolFixture) {
		gate := f.gate("billing", 0)
		var conns []*sql.Conn
		for range poolSize {
			conns = append(conns, testutil.Must(f.db.Conn(t.Context()))(t))
		}
		errs := make(chan error, poolSize)
		for _, conn := range conns {
			f.others.Go(func() {
				defer conn.Close()
				errs <- f.holder.Run(t.Context(), "billing", succeed, holdfast.Arm(gate))
			})
		}
		if err := <-errs; !namesThePool(err) || !strings.Contains(err.Error(), "while waiting for a lock") || f.elapsed() > time.Minute {
			t.Errorf("got %v after %v", err, f.elapsed())
		}
	})
}

// Any wait for a connection that ran out of time was blamed on the pool.
func TestSilentDatabaseIsNoFullPool(t *testing.T) {
	withPool(t, "silent", func(t *testing.T, f *poolFixture) {
		gate := f.gate("billing", 0)
		f.db.SetMaxIdleConns(0)
		f.silent.Store(true)
		err := f.holder.Run(t.Context(), "billing", succeed, holdfast.Arm(gate))
		if !errors.Is(err, fence.ErrUndrained) || !strings.Contains(err.Error(), "has not answered") || f.elapsed() != sqlgate.DefaultBound || f.advice.Len() > 0 {
			t.Errorf("got %v after %v, with the log %q", err, f.elapsed(), &f.advice)
		}
		time.AfterFunc(time.Minute, func() { f.silent.Store(false) })
		if err := f.holder.Run(t.Context(), "billing", succeed, holdfast.Arm(gate), holdfast.WaitAtMost(2*time.Minute)); err != nil {
			t.Errorf("a call with a wait got %v", err)
		}
	})
}

// A call without a wait outlasts a full pool, but not a silent database.
func TestFullPoolIsNotBlamedOnAnEarlierOutage(t *testing.T) {
	withPool(t, "silent, then full", func(t *testing.T, f *poolFixture) {
		arm := holdfast.Arm(f.gate("billing", 0))
		f.db.SetMaxIdleConns(0)
		f.silent.Store(true)
		time.AfterFunc(10*time.Second, func() { f.silent.Store(false) })
		testutil.Check(t, f.holder.Run(t.Context(), "billing", succeed, arm, holdfast.WaitAtMost(time.Minute)))
		f.occupy(poolSize, time.Minute, f.elapsed()+12*time.Second)
		if err := f.holder.Run(t.Context(), "billing", succeed, arm); err != nil {
			t.Errorf("got %v after %v", err, f.elapsed())
		}
	})
}

// Do waited only 3 s for a connection, which failed transactions that succeed without a gate.
func TestManyShardsShareASmallPool(t *testing.T) {
	withPool(t, "32 shards", func(t *testing.T, f *poolFixture) {
		gates := make(map[string]*sqlgate.Gate)
		for i := range 32 {
			lock := fmt.Sprint("shard/", i)
			gates[lock] = f.gate(lock, 0)
		}
		transaction := func(context.Context, *sqlgate.Snapshot) ([]sqlgate.Stmt, error) {
			<-time.After(300 * time.Millisecond)
			return nil, nil
		}
		for lock, gate := range gates {
			f.others.Go(func() {
				err := f.holder.Run(t.Context(), lock, func(ctx context.Context, g *holdfast.Grant) (err error) {
					for err == nil && f.elapsed() < 25*time.Second {
						err = gate.Do(ctx, g.Token(), transaction)
					}
					return err
				}, holdfast.Arm(gate))
				if err != nil {
					t.Errorf("%s: %v", lock, err)
				}
			})
		}
	})
}

func TestDoWaitsHalfAMinuteForAConnection(t *testing.T) {
	withPool(t, "stuck", func(t *testing.T, f *poolFixture) {
		gate := f.gate("billing", 0)
		err := f.holder.Run(t.Context(), "billing", func(ctx context.Context, g *holdfast.Grant) error {
			f.occupy(poolSize, time.Minute, time.Minute)
			return gate.Do(ctx, g.Token(), func(context.Context, *sqlgate.Snapshot) ([]sqlgate.Stmt, error) { return nil, nil })
		})
		if !namesThePool(err) || f.elapsed() != 30*time.Second {
			t.Errorf("got %v after %v", err, f.elapsed())
		}
	})
}
