//go:build integration

package pglock_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/internal/testkit/faultproxy"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// Each locker kept ten idle connections and its listener, whatever the address said.
func TestReplicasLeaveConnectionsFree(t *testing.T) {
	t.Parallel()
	const replicas, jobs = 15, 8
	c := testutil.Must(pgtest.Start("max_connections=100"))(t)
	t.Cleanup(func() { testutil.Check(t, c.Stop()) })
	db := installed(t, c.DSN("postgres"))
	for round, parameter := range []string{"&pool_max_conns=3", ""} {
		t.Run("address"+parameter, func(t *testing.T) {
			var lockers []*holdfast.FencedLocker
			for i := range replicas {
				lockers = append(lockers, connect(t, fmt.Sprint(c.DSN("postgres"), parameter, "&application_name=replica", round, "-", i), patient))
			}
			var calls sync.WaitGroup
			for i := range replicas * jobs {
				calls.Go(func() {
					if _, err := lockers[i/jobs].RunOnceFor(t.Context(), fmt.Sprint("job", i%jobs), fmt.Sprint(round, "-", i), succeed); err != nil {
						t.Error(err)
					}
				})
			}
			calls.Wait()
			const most = `SELECT max(count(*)) OVER () FROM pg_stat_activity WHERE application_name LIKE 'replica%' GROUP BY application_name`
			if n := number(t, db, most); parameter != "" && (n > 4 || strings.Contains(c.Log(), "too many clients")) {
				t.Errorf("a replica has %d connections, and the server's log is:\n%s", n, c.Log())
			}
			ended := time.Now()
			testwait.Within(t, 45*time.Second, "two connections each", func() bool { return number(t, db, most) <= 2 })
			t.Logf("each has at most two connections after %v", time.Since(ended))
			testwait.Within(t, 45*time.Second, "the end of the listeners", func() bool { return number(t, db, most) == 1 })
		})
	}
}

// Replicas kept the connections of recurring bursts, and so locked the application out.
func TestRecurringBurstsLeaveASmallDatabaseFree(t *testing.T) {
	t.Parallel()
	const replicas, bursts, locks, applicationLogins = 3, 3, 20, 20
	c := testutil.Must(pgtest.Start("max_connections=40"))(t)
	t.Cleanup(func() { testutil.Check(t, c.Stop()) })
	db := installed(t, c.DSN("postgres"))
	var lockers []*holdfast.FencedLocker
	for range replicas {
		lockers = append(lockers, connect(t, c.DSN("postgres")+"&application_name=replica", patient))
	}
	for range bursts {
		var jobs sync.WaitGroup
		for i := range replicas * locks {
			jobs.Go(func() {
				if err := lockers[i/locks].Run(t.Context(), fmt.Sprint("job", i), succeed); err != nil {
					t.Error(err)
				}
			})
		}
		jobs.Wait()
		// The limit is below the 30 s for which the connections were kept.
		testwait.Within(t, 25*time.Second, "the end of the burst's connections", func() bool {
			return number(t, db, `SELECT count(*) FROM pg_stat_activity WHERE application_name = 'replica'`) <= 2*replicas
		})
	}
	application := testutil.OpenDB(t, "pgx", c.DSN("postgres"))
	for range applicationLogins {
		conn := testutil.Must(application.Conn(t.Context()))(t)
		defer conn.Close()
	}
}

// throughFilter returns the address of a new database behind a proxy.
func throughFilter(t *testing.T, target string, newFilter func(*faultproxy.Conn) faultproxy.Filter) string {
	name := database(t, testutil.OpenDB(t, "pgx", pgtest.Shared(t).Database(t)))
	proxy := faultproxy.For(t, faultproxy.Config{Target: target, NewFilter: newFilter})
	return "postgres://postgres@" + proxy.Addr() + "/" + name + "?sslmode=disable"
}

// Each keepalive spent its timeout on another silent connection, until the lease had ended.
func TestSilentIdleConnectionsAreDroppedTogether(t *testing.T) {
	t.Parallel()
	const idle = 20
	var opened, silenced, failures, renewals atomic.Int32
	db := testutil.OpenDB(t, "pgx", throughFilter(t, fmt.Sprint("127.0.0.1:", pgtest.Shared(t).Port()), func(*faultproxy.Conn) faultproxy.Filter {
		place := opened.Add(1)
		return func(_ faultproxy.Direction, data []byte) []byte {
			if place <= silenced.Load() {
				return nil
			}
			return data
		}
	}))
	db.SetMaxIdleConns(idle)
	o := patient
	o.KeepaliveInterval, o.CallTimeout = 100*time.Millisecond, time.Second
	o.OnPulse = func(p holdfast.PulseInfo) {
		if p.Err != nil && silenced.Load() > 0 {
			failures.Add(1)
		} else if failures.Load() > 0 {
			renewals.Add(1)
		}
	}
	l := testutil.Must(pglock.New(t.Context(), db, &pglock.Options{Options: o}))(t)
	defer lockertest.Close(l)
	testutil.Must(l.Acquire(t.Context(), "nightly", holdfast.UntilClose()))(t)
	t.Run("burst", func(t *testing.T) { occupy(t, db, idle) })
	silenced.Store(opened.Load())
	testwait.Until(t, "a renewal", func() bool { return renewals.Load() > 0 })
	if failures.Load() > idle/2 {
		t.Errorf("%d keepalives have failed", failures.Load())
	}
}

// Behind a pooler, each waiter polled ten times a second.
func TestWaitersForOneLockShareTheirPolls(t *testing.T) {
	t.Parallel()
	const keys, counted = 50, 100
	var looks atomic.Int32
	l := connect(t, throughFilter(t, pgtest.Shared(t).TransactionPooler(t, "postgres"), func(*faultproxy.Conn) faultproxy.Filter {
		return func(_ faultproxy.Direction, data []byte) []byte {
			looks.Add(int32(bytes.Count(data, []byte(`"action":"acquire"`))))
			looks.Add(int32(bytes.Count(data, []byte(`["acquire/`)))) // in a batch
			return data
		}
	}), patient)
	holder := testutil.Must(l.Acquire(t.Context(), "job"))(t)
	queued := make(chan struct{}, keys)
	var calls sync.WaitGroup
	for i := range keys {
		calls.Go(func() {
			if result, err := l.RunOnceFor(context.Background(), "job", fmt.Sprint(i), succeed, holdfast.Queued(queued)); !result.Ran || err != nil {
				t.Errorf("got %v and error %v", result, err)
			}
		})
	}
	testwait.Until(t, "the queue", func() bool { return len(queued) == keys })
	began, before := time.Now(), looks.Load()
	testwait.Until(t, "polls", func() bool { return looks.Load() > before+counted || time.Since(began) > 2*time.Second })
	if rate := float64(looks.Load()-before) / time.Since(began).Seconds(); rate > keys || before < keys {
		t.Errorf("%.0f polls a second, after %d requests", rate, before)
	}
	testutil.Check(t, holder.Release(t.Context()))
	calls.Wait()
}
