package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/engine/memlock"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testutil"
)

const workTTL = 12 * time.Second

// A host is a locker whose process can be paused. Create it in a testing/synctest bubble.
type host struct {
	*holdfast.FencedLocker
	service *memlock.Service
	paused  atomic.Int64
}

func newHost(t *testing.T) *host {
	h := &host{service: memlock.New(nil)}
	t.Cleanup(h.service.Close)
	start := time.Now()
	clock := func() time.Duration { return time.Since(start) + time.Duration(h.paused.Load()) }
	h.FencedLocker = testutil.Must(h.service.Locker(&holdfast.Options{TTL: workTTL, Clock: clock}))(t)
	t.Cleanup(func() { _ = lockertest.Close(h) })
	return h
}

// pause lets the lease expire without running any timer, as the work sees it after a pause.
func (h *host) pause() { h.paused.Add(int64(2 * workTTL)) }

func (h *host) revoke(t *testing.T) {
	testutil.Must(h.service.Revoke("job", h.service.Lock("job").Holder.GrantNumber, true, "test"))(t)
}

// A held is a grant, a hold or a set.
type held interface {
	Release(ctx context.Context, opts ...holdfast.ReleaseOption) error
}

// A jobGrant is released with a failure, because a job's function may release it in no other way.
type jobGrant struct{ *holdfast.Grant }

func (g jobGrant) Release(ctx context.Context, _ ...holdfast.ReleaseOption) error {
	return g.Grant.Release(ctx, holdfast.Failed())
}

type workFunc = func(ctx context.Context, lock held) error

// runners has each call that runs a function under the lock "job".
var runners = map[string]func(ctx context.Context, h *host, work workFunc) error{
	"Run": func(ctx context.Context, h *host, work workFunc) error {
		return h.Run(ctx, "job", func(ctx context.Context, g *holdfast.Grant) error { return work(ctx, g) })
	},
	"EfficiencyRun": func(ctx context.Context, h *host, work workFunc) error {
		return h.Efficiency().Run(ctx, "job", func(ctx context.Context, hold *holdfast.Hold) error { return work(ctx, hold) })
	},
	"RunOnceFor": func(ctx context.Context, h *host, work workFunc) error {
		_, err := h.RunOnceFor(ctx, "job", "today", func(ctx context.Context, g *holdfast.Grant) error { return work(ctx, jobGrant{g}) })
		if e, ok := errors.AsType[*holdfast.Error](err); ok && e.Kind == holdfast.ErrReleased {
			return nil // the failure that jobGrant has reported
		}
		return err
	},
	"RunAll": func(ctx context.Context, h *host, work workFunc) error {
		wants := []holdfast.Want{holdfast.Named("a"), holdfast.Named("job")}
		return h.RunAll(ctx, wants, func(ctx context.Context, s *holdfast.Set) error { return work(ctx, s) })
	},
}

var errCustom = errors.New("custom cause")

// matches names the errors that err matches.
func matches(err error) string {
	if err == nil {
		return "nil"
	}
	var names []string
	for _, target := range []struct {
		name string
		err  error
	}{
		{"Canceled", context.Canceled}, {"Deadline", context.DeadlineExceeded}, {"custom", errCustom},
		{"Lost", holdfast.ErrLost}, {"Released", holdfast.ErrReleased}, {"Pending", holdfast.ErrReleasePending},
		{"Busy", holdfast.ErrBusy}, {"HeldByYou", holdfast.ErrHeldByYou}, {"Unavailable", holdfast.ErrUnavailable},
	} {
		if errors.Is(err, target.err) {
			names = append(names, target.name)
		}
	}
	return strings.Join(names, "+")
}

func describe(ctx context.Context) string {
	return matches(ctx.Err()) + "/" + matches(context.Cause(ctx))
}

// A callRow is one way in which a call's work ends.
type callRow struct {
	name    string
	timeout bool  // the caller has a deadline after a minute
	cause   error // of that deadline, and of the event "cancel"
	event   string
	work    string // the context's error and cause, a few minutes after the event
	result  string // of a call whose work returns that cause
}

var callRows = []callRow{
	{"success", false, nil, "", "nil/nil", "nil"},
	{"cancel", false, nil, "cancel", "Canceled/Canceled", "Canceled"},
	{"cancel with cause", false, errCustom, "cancel", "Canceled/Canceled+custom", "Canceled+custom"},
	{"cancel before deadline", true, errCustom, "cancel", "Canceled/Canceled+custom", "Canceled+custom"},
	{"cancel with a timeout as cause", false, context.DeadlineExceeded, "cancel", "Canceled/Canceled+Deadline", "Canceled+Deadline"},
	{"cancel with a cause that wraps Canceled", false, errors.Join(context.Canceled, errCustom), "cancel", "Canceled/Canceled", "Canceled"},
	{"cancel then revoke", false, errCustom, "cancel revoke", "Canceled/Canceled+custom", "Canceled+custom+Lost"},
	{"deadline", true, nil, "", "Deadline/Deadline", "Deadline"},
	{"deadline with cause", true, errCustom, "", "Deadline/Deadline+custom", "Deadline+custom"},
	{"deadline then revoke", true, nil, "wait revoke", "Deadline/Deadline", "Deadline+Lost"},
	{"revoke", false, nil, "revoke", "Canceled/Lost", "Lost"},
	{"revoke before deadline", true, errCustom, "revoke", "Canceled/Lost", "Lost"},
	{"pause", false, nil, "pause", "Canceled/Lost", "Lost"},
	{"pause before deadline", true, nil, "pause", "Canceled/Lost", "Lost"},
	{"close", false, nil, "close", "Canceled/Lost", "Lost"},
	{"release", false, nil, "release", "Canceled/Released", "Released"},
	{"release before deadline", true, errCustom, "release", "Canceled/Released", "Released"},
}

// The work's context used to be a child of the grant's, so it had no deadline and was never
// DeadlineExceeded. A direct child of the caller's would have a cause that does not match Canceled.
func TestErrorsOfTheWork(t *testing.T) {
	for name, run := range runners {
		for _, row := range callRows {
			t.Run(name+"/"+row.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					h := newHost(t)
					caller, cancel := context.WithCancelCause(t.Context())
					defer cancel(nil)
					if row.timeout {
						var stop context.CancelFunc
						caller, stop = context.WithTimeoutCause(caller, time.Minute, row.cause)
						defer stop()
					}
					err := run(caller, h, func(ctx context.Context, lock held) error {
						child, stop := context.WithTimeout(ctx, time.Hour)
						defer stop()
						h.play(t, row.event, lock, func() { cancel(row.cause) })
						<-time.After(3 * time.Minute)
						if describe(ctx) != row.work || describe(child) != row.work {
							t.Errorf("the context is %s and its child %s, want %s", describe(ctx), describe(child), row.work)
						}
						return context.Cause(ctx)
					})
					if matches(err) != row.result {
						t.Errorf("the call returned %s, want %s: %v", matches(err), row.result, err)
					}
					if holder := h.service.Lock("job").Holder; holder != nil {
						t.Errorf("the lock is still held: %+v", holder)
					}
				})
			})
		}
	}
}

func (h *host) play(t *testing.T, events string, lock held, cancel func()) {
	for event := range strings.FieldsSeq(events) {
		switch event {
		case "cancel":
			cancel()
		case "wait":
			<-time.After(2 * time.Minute)
		case "revoke":
			h.revoke(t)
		case "pause":
			h.pause()
		case "close":
			testutil.Check(t, h.Close(t.Context()))
		case "release":
			testutil.Check(t, lock.Release(t.Context()))
		}
		synctest.Wait()
	}
}

// forEachRunner runs a test several times for each call, each in its own bubble.
func forEachRunner(t *testing.T, times int, test func(t *testing.T, h *host, run func(context.Context, workFunc) error)) {
	for name, run := range runners {
		t.Run(name, func(t *testing.T) {
			for range times {
				synctest.Test(t, func(t *testing.T) {
					h := newHost(t)
					test(t, h, func(ctx context.Context, work workFunc) error { return run(ctx, h, work) })
				})
			}
		})
	}
}

func TestWorkHasTheCallersDeadlineAndValues(t *testing.T) {
	type key struct{}
	forEachRunner(t, 1, func(t *testing.T, _ *host, run func(context.Context, workFunc) error) {
		want := time.Now().Add(time.Minute)
		caller, cancel := context.WithDeadline(context.WithValue(t.Context(), key{}, "value"), want)
		defer cancel()
		testutil.Check(t, run(caller, func(ctx context.Context, _ held) error {
			if got, ok := ctx.Deadline(); !ok || !got.Equal(want) || ctx.Value(key{}) != "value" {
				t.Errorf("got the deadline %v and the value %v", got, ctx.Value(key{}))
			}
			<-caller.Done()
			if ctx.Err() != context.DeadlineExceeded {
				t.Errorf("at the caller's deadline, the error is %v", ctx.Err())
			}
			return nil
		}))
	})
}

func TestWorkMayOutliveTheCallersDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t)
		caller, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		work := func(ctx context.Context, g *holdfast.Grant) error {
			<-time.After(3 * workTTL)
			_, limited := g.Context().Deadline()
			if limited || h.service.Lock("job").Holder == nil {
				t.Error("the caller's deadline applies to the grant")
			}
			return errors.Join(g.Context().Err(), context.WithoutCancel(ctx).Err())
		}
		testutil.Must(h.RunOnceFor(caller, "job", "today", work))(t)
		again := testutil.Must(h.RunOnceFor(t.Context(), "job", "today", work))(t)
		if again.Skipped != holdfast.SkippedSucceeded {
			t.Errorf("the next call %v", again)
		}
	})
}

// A standard child of the grant's context does not consult the clock, so it stayed live until a
// timer had run.
func TestWorkEndsAtItsFirstCheckAfterAPause(t *testing.T) {
	checks := []func(context.Context) bool{
		func(ctx context.Context) bool { return ctx.Err() != nil },
		func(ctx context.Context) bool { return errors.Is(context.Cause(ctx), holdfast.ErrLost) },
		func(ctx context.Context) bool {
			select {
			case <-ctx.Done():
				return true
			default:
				return false
			}
		},
		func(ctx context.Context) bool {
			child, cancel := context.WithTimeout(ctx, time.Hour)
			defer cancel()
			return child.Err() != nil
		},
	}
	n := 0
	forEachRunner(t, 200, func(t *testing.T, h *host, run func(context.Context, workFunc) error) {
		n++
		caller := []context.Context{t.Context(), context.Background(), t.Context()}[n%3]
		err := run(caller, func(ctx context.Context, _ held) error {
			child, cancel := context.WithCancel(ctx)
			defer cancel()
			h.pause()
			if !checks[n%len(checks)](ctx) || child.Err() == nil {
				t.Errorf("check %d found the context or its child live", n%len(checks))
			}
			return nil
		})
		if !errors.Is(err, holdfast.ErrLost) {
			t.Errorf("the call returned %v", err)
		}
	})
}

func TestReleaseEndsDerivedContextsBeforeItReturns(t *testing.T) {
	forEachRunner(t, 200, func(t *testing.T, _ *host, run func(context.Context, workFunc) error) {
		testutil.Check(t, run(t.Context(), func(ctx context.Context, lock held) error {
			child, cancel := context.WithTimeout(ctx, time.Hour)
			defer cancel()
			err := lock.Release(ctx)
			if got := describe(child); got != "Canceled/Released" {
				t.Errorf("after the release, the child is %s", got)
			}
			return err
		}))
	})
}

func TestWorkEndsWithItsCall(t *testing.T) {
	forEachRunner(t, 1, func(t *testing.T, _ *host, run func(context.Context, workFunc) error) {
		var kept context.Context
		testutil.Check(t, run(context.Background(), func(ctx context.Context, _ held) error {
			kept = ctx
			runtime.GC() // the grant is not abandoned, although the function has dropped it
			<-time.After(workTTL)
			return ctx.Err()
		}))
		if _, limited := kept.Deadline(); limited || describe(kept) != "Canceled/Released" {
			t.Errorf("after the call, the context is %s: %v", describe(kept), kept)
		}
	})
}

// A spyContext never ends. It calls onDone in Done, and counts the functions that wait for its end.
type spyContext struct {
	context.Context
	done    chan struct{}
	onDone  func()
	waiting atomic.Int64
}

func newSpyContext(onDone func()) *spyContext {
	return &spyContext{Context: context.Background(), done: make(chan struct{}), onDone: onDone}
}

func (c *spyContext) Done() <-chan struct{} {
	c.onDone()
	return c.done
}

func (c *spyContext) AfterFunc(func()) (stop func() bool) {
	c.waiting.Add(1)
	return sync.OnceValue(func() bool {
		c.waiting.Add(-1)
		return true
	})
}

// A service passes one context to all its calls, so whatever they leave on it is never freed.
func TestRunLeavesNothingOnTheCallersContext(t *testing.T) {
	forEachRunner(t, 1, func(t *testing.T, _ *host, run func(context.Context, workFunc) error) {
		caller := newSpyContext(func() {})
		testutil.Check(t, run(caller, func(context.Context, held) error { return nil }))
		synctest.Wait()
		if n := caller.waiting.Load(); n != 0 {
			t.Errorf("%d functions still wait for the caller's context", n)
		}
	})
}

// The lease expires at each use of the caller's context in turn. Some follow the acquire.
func TestLossBeforeTheWorkBeginsEndsItsContext(t *testing.T) {
	var step, lateStarts int64
	for reached := true; reached; {
		step++
		synctest.Test(t, func(t *testing.T) {
			h := newHost(t)
			other := testutil.Must(h.Acquire(t.Context(), "other", holdfast.UntilClose()))(t)
			var uses atomic.Int64
			caller := newSpyContext(func() {
				if uses.Add(1) == step {
					h.pause()
					_ = other.Err() // ends every grant of the session
				}
			})
			_ = h.Run(caller, "job", func(ctx context.Context, g *holdfast.Grant) error {
				if g.Err() != nil {
					lateStarts++
					if got := describe(ctx); got != "Canceled/Lost" {
						t.Errorf("after a loss at step %d, the context is %s", step, got)
					}
				}
				return nil
			})
			reached = uses.Load() >= step
		})
	}
	if lateStarts == 0 {
		t.Error("no loss fell between the acquire and the work")
	}
}

// An inner grant ends its work with the session's mutex held, which the outer context takes too.
func TestNestedRuns(t *testing.T) {
	for event, want := range map[string]string{"": "nil/nil", "pause": "Canceled/Lost", "cancel": "Canceled/Canceled"} {
		synctest.Test(t, func(t *testing.T) {
			h := newHost(t)
			caller, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			var nest func(ctx context.Context, depth int) error
			nest = func(ctx context.Context, depth int) error {
				if depth > 0 {
					return h.Run(ctx, fmt.Sprint("lock", depth), func(ctx context.Context, _ *holdfast.Grant) error { return nest(ctx, depth-1) })
				}
				h.play(t, event, nil, func() { cancel(nil) })
				// The outer grant may report the loss first, as a cancellation by the caller.
				if got := strings.Replace(describe(ctx), "Canceled+Lost", "Lost", 1); got != want {
					t.Errorf("after %q, the innermost context is %s, want %s", event, got, want)
				}
				return nil
			}
			if err := nest(caller, 30); errors.Is(err, holdfast.ErrLost) != (event == "pause") {
				t.Errorf("after %q, the call returned %v", event, err)
			}
		})
	}
}

// WaitAtMost(0) used to return only ErrHeldByYou to a second goroutine of the holder's locker.
func TestErrorsOfABusyLock(t *testing.T) {
	idle := func(context.Context, *holdfast.Grant) error { return nil }
	for _, row := range []struct {
		name, own, other string
		call             func(ctx context.Context, l *holdfast.FencedLocker) error
	}{
		{"TryAcquire", "HeldByYou", "Busy", func(ctx context.Context, l *holdfast.FencedLocker) error {
			return second(l.TryAcquire(ctx, "job"))
		}},
		{"TryAcquireAll", "HeldByYou", "Busy", func(ctx context.Context, l *holdfast.FencedLocker) error {
			return second(l.TryAcquireAll(ctx, []holdfast.Want{holdfast.Named("job")}))
		}},
		{"Run until the deadline", "Deadline+Busy", "Deadline+Busy", func(ctx context.Context, l *holdfast.FencedLocker) error {
			return l.Run(ctx, "job", idle)
		}},
		{"Acquire with no wait", "Busy+HeldByYou", "Busy", func(ctx context.Context, l *holdfast.FencedLocker) error {
			return second(l.Acquire(ctx, "job", holdfast.WaitAtMost(0)))
		}},
		{"Run with no wait", "Busy+HeldByYou", "Busy", func(ctx context.Context, l *holdfast.FencedLocker) error {
			return l.Run(ctx, "job", idle, holdfast.WaitAtMost(0))
		}},
		{"Run with a wait", "Busy+HeldByYou", "Busy", func(ctx context.Context, l *holdfast.FencedLocker) error {
			return l.Run(ctx, "job", idle, holdfast.WaitAtMost(time.Second))
		}},
		{"RunOnceFor with no wait", "Busy+HeldByYou", "Busy", func(ctx context.Context, l *holdfast.FencedLocker) error {
			return second(l.RunOnceFor(ctx, "job", "today", idle, holdfast.WaitAtMost(0)))
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHost(t)
				other := testutil.Must(h.service.Locker(nil))(t)
				defer lockertest.Close(other)
				g := testutil.Must(h.Acquire(t.Context(), "job"))(t)
				defer g.Release(t.Context())
				for l, want := range map[*holdfast.FencedLocker]string{h.FencedLocker: row.own, other: row.other} {
					ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
					err := row.call(ctx, l)
					cancel()
					if matches(err) != want {
						t.Errorf("got %s, want %s: %v", matches(err), want, err)
					}
				}
			})
		})
	}
}

func second[T any](_ T, err error) error { return err }

// fencedDriver renames an embedded field, which would hide the method Fenced.
type fencedDriver = driver.Fenced

// BenchmarkRun measures an uncontended Run on an engine that answers at once.
func BenchmarkRun(b *testing.B) {
	timed, cancel := context.WithTimeout(b.Context(), time.Hour)
	defer cancel()
	for _, caller := range []struct {
		name string
		ctx  context.Context
	}{{"background", context.Background()}, {"deadline", timed}} {
		b.Run(caller.name, func(b *testing.B) {
			service := memlock.New(nil)
			defer service.Close()
			// The wrapper hides the service's clock, so the locker reads the same one as in production.
			l := testutil.Must(holdfast.NewFencedLocker(struct{ fencedDriver }{service.Driver()}, nil))(b)
			defer l.Close(b.Context())
			b.ReportAllocs()
			for b.Loop() {
				err := l.Run(caller.ctx, "job", func(ctx context.Context, _ *holdfast.Grant) error { return ctx.Err() })
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
