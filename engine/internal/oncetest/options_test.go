//go:build integration

package oncetest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/engine/pglock"
	"holdfast/internal/client/locker"
	"holdfast/internal/testkit/testutil"
)

// Each engine used to refuse the option of the other, and memlock refused both.
func TestBothOptionsForAKeyWorkOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, s service) {
		for name, once := range map[string]func(retry bool) holdfast.HoldOption{
			"cluster": func(retry bool) holdfast.HoldOption {
				return testutil.Must(cluster.AcquireOptions{OnceFor: "k", RetryFailed: retry, Remember: time.Hour}.Option())(t)
			},
			"pglock": func(retry bool) holdfast.HoldOption {
				return pglock.OnceFor("k", &pglock.RunOptions{RetryFailed: retry, Remember: time.Hour})
			},
		} {
			l, ctx := s.connect(), t.Context()
			testutil.Check(t, testutil.Must(l.Acquire(ctx, name, once(false), locker.ReportsOutcome))(t).Release(ctx, holdfast.Failed()))
			err := l.Run(ctx, name, succeed, once(false))
			for _, run := range []*holdfast.Run{cluster.RunOf(err), pglock.RunOf(err)} {
				if !errors.Is(err, holdfast.ErrClosed) || run == nil || run.Outcome != cluster.RunFailed || run.ForgetIn > time.Hour {
					t.Errorf("the option of %s after a failure: %v, with the run %+v", name, err, run)
				}
			}
			testutil.Check(t, l.Efficiency().Run(ctx, name, func(context.Context, *holdfast.Hold) error { return nil }, once(true)))
			if result, err := l.RunOnceFor(ctx, name, "k", succeed, retry); err != nil || result.Skipped != holdfast.SkippedSucceeded {
				t.Errorf("RunOnceFor after the option of %s: %v, %v", name, result, err)
			}
			if _, err := l.RunOnceFor(ctx, name, "other", succeed, once(false)); !errors.Is(err, holdfast.ErrInvalid) {
				t.Errorf("two keys in one call: %v", err)
			}
		}
	})
}

// A deferred Release recorded an error or a panic as a success.
func TestOnlyAJobsFunctionDecidesItsOutcome(t *testing.T) {
	onEachEngine(t, func(t *testing.T, s service) {
		j := job{t, s, s.connect(), s.connect()}
		ctx := t.Context()
		period := testutil.Must(cluster.AcquireOptions{OncePer: time.Hour, RetryFailed: true}.Option())(t)
		for _, option := range []holdfast.HoldOption{pglock.OnceFor("k", nil), period} {
			_, waiting := j.here.Acquire(ctx, t.Name(), option)
			_, trying := j.here.Efficiency().TryAcquire(ctx, t.Name(), option)
			for _, err := range []error{waiting, trying} {
				if !errors.Is(err, holdfast.ErrInvalid) || !strings.Contains(err.Error(), "RunOnceFor") {
					t.Errorf("a plain acquire got %v", err)
				}
			}
		}
		j.want("k", ran)

		j.check(j.call(j.here, "deferred", func(ctx context.Context, g *holdfast.Grant) error {
			defer g.Release(ctx)
			return errJob
		}), ran, errJob)
		j.refused(j.call(j.other, "deferred", succeed), holdfast.ErrClosed, cluster.RunFailed)

		j.check(j.call(j.here, "healthy", func(ctx context.Context, g *holdfast.Grant) error {
			defer g.Release(ctx)
			return nil
		}), ran, nil)
		j.want("healthy", holdfast.SkippedSucceeded)

		j.check(j.call(j.here, "reported", func(ctx context.Context, g *holdfast.Grant) error {
			return g.Release(ctx, holdfast.Failed())
		}), ran, holdfast.ErrReleased)
		j.refused(j.call(j.other, "reported", succeed), holdfast.ErrClosed, cluster.RunFailed)
	})
}

var unsupported = map[string][]string{"pglock": {"Value", "LockDelay", "OncePer"}, "memlock": {"Value"}}

func TestEachFieldIsHonouredOrRefusedByName(t *testing.T) {
	onEachEngine(t, func(t *testing.T, s service) {
		ctx, first, second := t.Context(), s.connect(), s.connect()
		trySecond := func(lock string, option holdfast.HoldOption) error {
			_, err := second.TryAcquire(ctx, lock, option, holdfast.UntilClose(), locker.ReportsOutcome)
			return err
		}
		for _, c := range []struct {
			field   string
			options cluster.AcquireOptions
			act     func(*holdfast.Grant) // before a second client tries the lock
			want    error
		}{
			{"none", cluster.AcquireOptions{Limit: 1}, nil, holdfast.ErrBusy},
			{"Shared", cluster.AcquireOptions{Shared: true}, nil, nil},
			{"Limit", cluster.AcquireOptions{Limit: 2}, nil, nil},
			{"Value", cluster.AcquireOptions{Value: []byte{}}, nil, holdfast.ErrBusy},
			{"LockDelay", cluster.AcquireOptions{LockDelay: time.Minute}, func(g *holdfast.Grant) { s.revoke(g.Token()) }, holdfast.ErrClosed},
			{"OncePer", cluster.AcquireOptions{OncePer: time.Hour, RetryFailed: true}, func(g *holdfast.Grant) { testutil.Check(t, g.Release(ctx)) }, holdfast.ErrClosed},
			{"MaxHold", cluster.AcquireOptions{MaxHold: time.Hour}, nil, holdfast.ErrBusy},
		} {
			option := testutil.Must(c.options.Option())(t)
			g, err := first.Acquire(ctx, c.field, option, holdfast.UntilClose(), locker.ReportsOutcome)
			if slices.Contains(unsupported[s.name], c.field) {
				if !errors.Is(err, holdfast.ErrInvalid) || !strings.Contains(err.Error(), s.name+" does not support the option "+c.field+";") {
					t.Errorf("%s: got %v, want a refusal that names it", c.field, err)
				}
				continue
			}
			testutil.Check(t, err)
			if c.act != nil {
				c.act(g)
			}
			if err := trySecond(c.field, option); !errors.Is(err, c.want) {
				t.Errorf("%s: the second client got %v, want %v", c.field, err, c.want)
			}
		}
		several := testutil.Must(cluster.AcquireOptions{OnceFor: "k", MaxHold: time.Hour, LockDelay: time.Second, Value: []byte("v")}.Option())(t)
		if err := trySecond("several", several); s.name == "pglock" && (err == nil || !strings.Contains(err.Error(), "the options Value, LockDelay;")) {
			t.Errorf("got %v, want a refusal that names both fields", err)
		}
	})
}
