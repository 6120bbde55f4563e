package holdfast_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/internal/testkit/logtest"
	"holdfast/internal/testkit/testutil"
)

type plainWork = func(context.Context) error

// callsWithAFunction all take the lock "billing".
var callsWithAFunction = map[string]func(context.Context, *holdfast.FencedLocker, plainWork) error{
	"Run": func(ctx context.Context, l *holdfast.FencedLocker, fn plainWork) error {
		return l.Run(ctx, "billing", func(ctx context.Context, _ *holdfast.Grant) error { return fn(ctx) })
	},
	"Run without a token": func(ctx context.Context, l *holdfast.FencedLocker, fn plainWork) error {
		return l.Efficiency().Run(ctx, "billing", func(_ context.Context, h *holdfast.Hold) error { return fn(h.Context()) })
	},
	"RunOnceFor": func(ctx context.Context, l *holdfast.FencedLocker, fn plainWork) error {
		_, err := l.RunOnceFor(ctx, "billing", "k", func(ctx context.Context, _ *holdfast.Grant) error { return fn(ctx) })
		return err
	},
	"RunAll": func(ctx context.Context, l *holdfast.FencedLocker, fn plainWork) error {
		wants := []holdfast.Want{holdfast.Named("accounts"), holdfast.Named("billing")}
		return l.RunAll(ctx, wants, func(ctx context.Context, _ *holdfast.Set) error { return fn(ctx) })
	},
}

func TestCloseKeepsALockUntilItsFunctionReturns(t *testing.T) {
	for name, call := range callsWithAFunction {
		// The time that the function takes to stop, and that for which Close keeps its lock.
		for stopping, kept := range map[time.Duration]time.Duration{0: 0, 9 * time.Second: 9 * time.Second, time.Hour: 10 * time.Second} {
			t.Run(name+"/"+stopping.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newOnceFixture(t)
					closing := testutil.Must(f.service.Locker(&holdfast.Options{TTL: 3 * time.Second}))(t)
					result := make(chan error)
					go func() {
						result <- call(t.Context(), closing, func(ctx context.Context) error {
							<-ctx.Done()
							<-time.After(stopping)
							return nil
						})
					}()
					synctest.Wait()
					began := time.Now()
					closed := make(chan error)
					go func() { closed <- closing.Close(t.Context()) }()
					g := testutil.Must(f.holder.Acquire(t.Context(), "billing"))(t)
					if took := time.Since(began); took != kept {
						t.Errorf("the next holder got the lock after %v, want %v", took, kept)
					}
					if err := <-closed; err != nil || time.Since(began) != kept {
						t.Errorf("Close returned %v after %v", err, time.Since(began))
					}
					testutil.Check(t, g.Release(t.Context()))
					if lost, ok := errors.AsType[*holdfast.Lost](<-result); !ok || lost.Cause != holdfast.CauseClosed {
						t.Errorf("the call reported the loss %v", lost)
					}
					if again, _ := f.holder.RunOnceFor(t.Context(), "billing", "k", succeed); again.Skipped != "" {
						t.Errorf("work that was cancelled counts as done: %v", again)
					}
				})
			})
		}
	}
}

func TestCloseInsideAFunctionDoesNotWaitForIt(t *testing.T) {
	for name, call := range callsWithAFunction {
		synctest.Test(t, func(t *testing.T) {
			f := newOnceFixture(t)
			began := time.Now()
			err := call(t.Context(), f.holder, f.holder.Close)
			if took := time.Since(began); took > 0 || !errors.Is(err, holdfast.ErrLost) {
				t.Errorf("%s returned %v after %v", name, err, took)
			}
		})
	}
}

func TestCloseCancelsRequestsBeforeItWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newOnceFixture(t)
		f.holdFor(t, time.Hour)
		result := make(chan error)
		go func() {
			result <- f.job.Run(t.Context(), "outer", func(context.Context, *holdfast.Grant) error {
				return f.job.Run(t.Context(), "billing", succeed)
			})
		}()
		synctest.Wait()
		began := time.Now()
		testutil.Check(t, f.job.Close(t.Context()))
		if err := <-result; !errors.Is(err, holdfast.ErrLockerClosed) || time.Since(began) > 0 {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

// Without a logger, Close waited in silence, and an ignored error hid that Release had done nothing.
func TestUnheededCallsWarnWithoutALogger(t *testing.T) {
	log := logtest.CaptureDefault(t)
	synctest.Test(t, func(t *testing.T) {
		f := newOnceFixture(t)
		go f.holder.RunOnceFor(t.Context(), "billing", "k", func(ctx context.Context, g *holdfast.Grant) error {
			_ = g.Release(ctx)
			<-time.After(time.Minute)
			return nil
		})
		synctest.Wait()
		testutil.Check(t, f.holder.Close(t.Context()))
		<-time.After(time.Minute)
	})
	for _, want := range []string{"the lock stays held: a job succeeds by returning nil", "closing frees a lock"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, log)
		}
	}
}
