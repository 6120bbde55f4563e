//go:build integration

package pglock_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/fence"
	"holdfast/internal/client/locker"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

func newJobLocker(t testing.TB, db *sql.DB, label string) *holdfast.FencedLocker {
	l := testutil.Must(pglock.New(t.Context(), db, &pglock.Options{Options: holdfast.Options{TTL: time.Minute, Label: label}}))(t)
	t.Cleanup(func() { _ = lockertest.Close(l) })
	return l
}

func succeed(context.Context, *holdfast.Grant) error { return nil }

func TestEachKeyRunsOnce(t *testing.T) {
	t.Parallel()
	for name, world := range map[string]func(testing.TB) world{"direct": direct, "pooled": pooled} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := world(t)
			var attempts [12]atomic.Int32
			var hosts sync.WaitGroup
			for range 4 {
				l := newJobLocker(t, w.clients, "host")
				hosts.Go(func() {
					for key := range attempts {
						errFirst := errors.New("the first attempt at an odd key fails")
						err := l.Run(t.Context(), "job", func(context.Context, *holdfast.Grant) error {
							if attempts[key].Add(1) == 1 && key%2 == 1 {
								return errFirst
							}
							return nil
						}, pglock.OnceFor(fmt.Sprint(key), &pglock.RunOptions{RetryFailed: true}))
						if err != nil && !errors.Is(err, errFirst) && (!errors.Is(err, holdfast.ErrClosed) || pglock.RunOf(err).Outcome != "succeeded") {
							t.Error(err)
						}
					}
				})
			}
			hosts.Wait()
			runs := testutil.Must(pglock.Runs(t.Context(), w.db, "", "job", 100))(t)
			if len(runs) != len(attempts) {
				t.Fatalf("got %+v", runs)
			}
			for _, r := range runs {
				var key int
				testutil.Must(fmt.Sscan(r.Key, &key))(t)
				if want := 1 + key%2; r.Outcome != "succeeded" || r.Attempts != want || int(attempts[key].Load()) != want {
					t.Errorf("key %d ran %d times: %+v", key, attempts[key].Load(), r)
				}
			}
		})
	}
}

type gateFunc func() error

func (g gateFunc) Arm(context.Context, fence.Token) error { return g() }

func TestKeyIsUsedWhenTheAcquireReturns(t *testing.T) {
	t.Parallel()
	w, ctx, key := direct(t), t.Context(), pglock.OnceFor("monday", nil)
	for _, arm := range []gateFunc{
		func() error { return errors.New("the gate is down") },
		func() error { w.Expel(t, "host"); return nil },
	} {
		if _, err := newJobLocker(t, w.clients, "host").Acquire(ctx, "job", key, holdfast.Arm(arm), locker.ReportsOutcome); err == nil || pglock.RunOf(err) != nil {
			t.Fatalf("got %v, want a failure to begin", err)
		}
	}
	hold := testutil.Must(newJobLocker(t, w.clients, "host").Efficiency().Acquire(ctx, "job", key, locker.ReportsOutcome))(t)
	w.Expel(t, "host")
	if err := hold.Release(ctx); err == nil && hold.Cause() == nil {
		t.Error("the holder was not told that its outcome came too late")
	}
	_, err := newJobLocker(t, w.clients, "next").TryAcquire(ctx, "job", key, locker.ReportsOutcome)
	if run := pglock.RunOf(err); run == nil || run.Outcome != "lost" || run.Attempts != 1 || run.Label != "host" {
		t.Errorf("got %v with %+v", err, run)
	}
}

func TestBadKeys(t *testing.T) {
	t.Parallel()
	l := newJobLocker(t, direct(t).clients, "host")
	for _, option := range []holdfast.HoldOption{
		pglock.OnceFor("", nil), pglock.OnceFor("a\x00", nil), pglock.OnceFor("e\u0301", nil), pglock.OnceFor(strings.Repeat("k", 129), nil),
		pglock.OnceFor("k", &pglock.RunOptions{Remember: time.Millisecond}),
	} {
		if _, err := l.Acquire(t.Context(), "job", option, locker.ReportsOutcome); !errors.Is(err, holdfast.ErrInvalid) || driver.OutcomeOf(err) != driver.No {
			t.Errorf("got %v", err)
		}
	}
}

// insertRuns adds n ended runs of the lock "job", which are forgotten after an interval.
func insertRuns(t testing.TB, db *sql.DB, n int, forgetIn string) {
	testutil.Must(db.Exec(`INSERT INTO holdfast.holdfast_outcome SELECT 'job', 'old ' || i, 1, 1 + i, 'succeeded', '', '', '', '1 day', now(), now(), now() + $2::interval
FROM generate_series(1, $1::int) AS i`, n, forgetIn))(t)
}

func TestForgottenRunsAreDeleted(t *testing.T) {
	t.Parallel()
	w := direct(t)
	l := newJobLocker(t, w.clients, "host")
	testutil.Check(t, l.Run(t.Context(), "other", succeed, pglock.OnceFor("kept", nil)))
	insertRuns(t, w.db, 30, "-1 s")
	for _, key := range []string{"old 1", "new"} {
		testutil.Check(t, l.Run(t.Context(), "job", succeed, pglock.OnceFor(key, nil)))
	}
	var keys string
	testutil.Check(t, w.db.QueryRow(`SELECT string_agg(key, ',' ORDER BY key) FROM holdfast.holdfast_outcome`).Scan(&keys))
	if keys != "kept,new,old 1" {
		t.Errorf("the table has the keys %s", keys)
	}
}

// A repair adds objects long after an administrator has granted the rights on the others.
func TestRolesKeepTheirRightsAfterARepair(t *testing.T) {
	t.Parallel()
	w, ctx := direct(t), t.Context()
	role := "jobs_" + database(t, w.db)
	statements(t, w.db, role)(`CREATE ROLE @ LOGIN`, pgruns.UpgradeSQL("holdfast", pgruns.UpgradeOptions{JobRoles: []string{role}}),
		`DROP TABLE holdfast.holdfast_ending CASCADE; ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC`)
	db := open(t, fmt.Sprintf("postgres://%s@127.0.0.1:%d/%s", role, pgtest.Shared(t).Port(), database(t, w.db)))
	if _, err := pglock.New(ctx, db, nil); !errors.Is(err, holdfast.ErrDenied) || strings.Count(err.Error(), "holdfast engine install") != 1 {
		t.Fatalf("got %v", err)
	}
	newJobLocker(t, w.clients, "owner")
	testutil.Check(t, newJobLocker(t, db, "user").Run(ctx, "job", succeed, pglock.OnceFor("a", nil), holdfast.MaxHold(time.Hour)))
}

// BenchmarkRun measures one run of a lock that remembers so many keys.
func BenchmarkRun(b *testing.B) {
	for _, keys := range []int{1000, 1_000_000} {
		w, n := direct(b), 0
		l := newJobLocker(b, w.clients, "host")
		testutil.Check(b, l.Run(b.Context(), "job", succeed, pglock.OnceFor("first", nil)))
		insertRuns(b, w.db, keys, "1 day")
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			for b.Loop() {
				n++
				testutil.Check(b, l.Run(b.Context(), "job", succeed, pglock.OnceFor(fmt.Sprint(n), nil)))
				testutil.Must(pglock.Runs(b.Context(), w.db, "", "job", 8))(b) // as "run --schedule" does
			}
		})
	}
}

// Otherwise a session's memory would grow with each run.
func TestSessionForgetsAReleasedRun(t *testing.T) {
	t.Parallel()
	e := direct(t).Driver(t)
	defer e.Close()
	s := testutil.Must(e.Open(t.Context(), driver.OpenRequest{TTL: time.Hour}))(t)
	req := driver.AcquireRequest{ID: driver.RequestID{N: 1}, Lock: "job"}
	req.Terms.Run = &driver.RunRequest{Key: "monday"}
	g := testutil.Must(s.Acquire(t.Context(), req))(t)
	wantAttempt := func(want int) {
		t.Helper()
		if got, _ := s.(driver.RunSession).Attempt(g.Token); got != want {
			t.Errorf("got attempt %d, want %d", got, want)
		}
	}
	wantAttempt(1)
	testutil.Check(t, s.Release(t.Context(), driver.ReleaseRequest{Grant: g.ID}))
	wantAttempt(0)
}
