package locker_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/fence"
	"holdfast/internal/base/arming"
	"holdfast/internal/client/locker"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testutil"
)

var errNoRoute = errors.New("no route to the gate")

func noWork(context.Context, *holdfast.Grant) error { return nil }

// host returns a locker whose engine can refund, unlike one behind a link.
func (b *fixture) host() *holdfast.FencedLocker {
	l := testutil.Must(b.service.Locker(b.options()))(b.T)
	b.Cleanup(func() { _ = lockertest.Close(l) })
	return l
}

// unreachable arms a remote gate that fails for the first part of the test, after delay.
func (b *fixture) unreachable(lasts, delay time.Duration) holdfast.AcquireOption {
	return holdfast.Arm(armFunc(func(ctx context.Context, _ fence.Token) error {
		if b.clock() >= lasts {
			return nil
		}
		arming.Report(ctx, arming.Unreachable)
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
		return errNoRoute
	}))
}

func oncePer(d time.Duration) holdfast.AcquireOption {
	return locker.WithTerms(driver.Terms{OncePer: d})
}

// waitingCalls are the calls that wait for the lock "x".
var waitingCalls = map[string]func(context.Context, *holdfast.FencedLocker, holdfast.AcquireOption) error{
	"plain": func(ctx context.Context, l *holdfast.FencedLocker, arm holdfast.AcquireOption) error {
		return l.Run(ctx, "x", noWork, arm)
	},
	"with a wait": func(ctx context.Context, l *holdfast.FencedLocker, arm holdfast.AcquireOption) error {
		return l.Run(ctx, "x", noWork, arm, holdfast.WaitAtMost(time.Minute))
	},
	"with a key": func(ctx context.Context, l *holdfast.FencedLocker, arm holdfast.AcquireOption) error {
		result, err := l.RunOnceFor(ctx, "x", "k", noWork, arm)
		if err == nil && !result.Ran {
			return errors.New(result.String())
		}
		return err
	},
	"a set": func(ctx context.Context, l *holdfast.FencedLocker, arm holdfast.AcquireOption) error {
		wants := []holdfast.Want{holdfast.Named("x"), holdfast.Named("y", arm)}
		return l.RunAll(ctx, wants, func(context.Context, *holdfast.Set) error { return nil })
	},
}

// A host retried its gate with the lock held, and so stopped all others.
func TestHealthyHostWorksBesideOneThatCannotArm(t *testing.T) {
	for name, call := range waitingCalls {
		for fault, attempt := range map[string]time.Duration{"refused": 0, "dropped": 8 * time.Second} {
			t.Run(name+"/"+fault, func(t *testing.T) {
				bubble(t, func(b *fixture) {
					broken, healthy := b.host(), b.host()
					var calls sync.WaitGroup
					defer calls.Wait()
					calls.Go(func() {
						if err := call(b.ctx, broken, b.unreachable(time.Hour, attempt)); !errors.Is(err, errNoRoute) || errors.Is(err, holdfast.ErrBusy) || b.clock() < time.Minute {
							b.Errorf("the broken host got %v after %v", err, b.clock())
						}
					})
					pass(0)
					jobs := 0
					for ; b.clock() < time.Minute; jobs++ {
						testutil.Check(b.T, healthy.Run(b.ctx, "x", func(context.Context, *holdfast.Grant) error { pass(time.Second); return nil }))
					}
					// Pauses of half the remaining wait leave room for three slow attempts.
					if want := (time.Minute - 3*attempt).Seconds(); float64(jobs) < 0.9*want {
						b.Errorf("%d jobs in a minute, want about %v", jobs, want)
					}
				})
			})
		}
	}
}

func TestLoneCallerOutlastsARestartOfItsGate(t *testing.T) {
	for name, call := range waitingCalls {
		for _, attempt := range []time.Duration{0, ttl} {
			bubble(t, func(b *fixture) {
				if err := call(b.ctx, b.host(), b.unreachable(20*time.Second, attempt)); err != nil || b.clock() > 40*time.Second {
					b.Errorf("%s, with attempts of %v: got %v after %v", name, attempt, err, b.clock())
				}
			})
		}
	}
}

func TestPeriodStaysUnusedBetweenAttempts(t *testing.T) {
	for name, c := range map[string]struct {
		rival bool
		want  error
	}{"alone": {false, nil}, "another host does the work": {true, holdfast.ErrClosed}} {
		bubble(t, func(b *fixture) {
			l, rival := b.host(), b.host()
			if c.rival {
				time.AfterFunc(time.Second, func() {
					if err := rival.Run(b.ctx, "x", noWork, oncePer(time.Hour)); err != nil {
						b.Errorf("the rival got %v", err)
					}
				})
			}
			if err := l.Run(b.ctx, "x", noWork, oncePer(time.Hour), b.unreachable(20*time.Second, 0)); !errors.Is(err, c.want) {
				b.Errorf("%s: got %v", name, err)
			}
			if err := l.Run(b.ctx, "x", noWork, oncePer(time.Hour)); !errors.Is(err, holdfast.ErrClosed) {
				b.Errorf("%s: a second run in the period got %v", name, err)
			}
		})
	}
}

func TestLockIsKeptIfTheEngineCannotRefund(t *testing.T) {
	bubble(t, func(b *fixture) {
		l, _ := b.locker(b.options())
		time.AfterFunc(10*time.Second, func() { b.inUse("x") })
		if err := l.Run(b.ctx, "x", noWork, oncePer(time.Hour), b.unreachable(20*time.Second, 0)); err != nil {
			b.Error(err)
		}
	})
}

// Callers take ErrBusy for a sign that another host does the work.
func TestEndOfTheWaitBehindAHolderReportsTheGate(t *testing.T) {
	for name, call := range waitingCalls {
		bubble(t, func(b *fixture) {
			l, rival := b.host(), b.host()
			time.AfterFunc(time.Second, func() { b.acquire(rival, "x", holdfast.UntilClose()) })
			ctx, cancel := context.WithTimeout(b.ctx, 2*time.Minute)
			defer cancel()
			err := call(ctx, l, b.unreachable(time.Hour, 0))
			if !errors.Is(err, errNoRoute) || errors.Is(err, holdfast.ErrBusy) || errors.Is(err, context.DeadlineExceeded) != (ctx.Err() != nil) {
				b.Errorf("%s: got %v", name, err)
			}
			b.inUse("x")
		})
	}
}

// It skipped its key as running, in silence, and nobody ran the job.
func TestKeyThatIsHeldUnarmedIsNotRunning(t *testing.T) {
	bubble(t, func(b *fixture) {
		broken, healthy := b.host(), b.host()
		var calls sync.WaitGroup
		defer calls.Wait()
		calls.Go(func() { _, _ = broken.RunOnceFor(b.ctx, "x", "k", noWork, b.unreachable(time.Hour, ttl)) })
		pass(0)
		result, err := healthy.RunOnceFor(b.ctx, "x", "k", noWork, holdfast.WaitAtMost(time.Second))
		if result.Skipped != "" || !errors.Is(err, holdfast.ErrBusy) {
			b.Errorf("a short wait got %v and error %v", result, err)
		}
		if result, err := healthy.RunOnceFor(b.ctx, "x", "k", noWork, holdfast.WaitAtMost(ttl)); !result.Ran || err != nil {
			b.Errorf("a wait of one attempt got %v and error %v", result, err)
		}
	})
}

func TestWaitOutlastsALeaseThatEndsDuringArming(t *testing.T) {
	bubble(t, func(b *fixture) {
		l, link := b.locker(b.options())
		time.AfterFunc(time.Second, link.Cut)
		time.AfterFunc(3*ttl, link.Heal)
		draining := armFunc(func(context.Context, fence.Token) error {
			if b.clock() < 2*ttl {
				return &fence.UndrainedError{}
			}
			return nil
		})
		if err := l.Run(b.ctx, "x", noWork, holdfast.Arm(draining), holdfast.WaitAtMost(time.Minute)); err != nil {
			b.Error(err)
		}
	})
}

func TestWaitOutlastsAGateThatHangs(t *testing.T) {
	bubble(t, func(b *fixture) {
		hangs := armFunc(func(ctx context.Context, _ fence.Token) error {
			if b.clock() < 2*ttl {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		if err := b.host().Run(b.ctx, "x", noWork, holdfast.Arm(hangs), holdfast.WaitAtMost(time.Minute)); err != nil {
			b.Error(err)
		}
	})
}

func TestPauseEndsWithTheCall(t *testing.T) {
	for _, want := range []error{context.Canceled, holdfast.ErrLockerClosed} {
		bubble(t, func(b *fixture) {
			const ends = ttl + time.Second
			l := b.host()
			ctx, cancel := context.WithCancel(b.ctx)
			defer cancel()
			time.AfterFunc(ends, func() {
				if want == context.Canceled {
					cancel()
				} else {
					_ = l.Close(ctx)
				}
			})
			if err := l.Run(ctx, "x", noWork, b.unreachable(time.Hour, ttl)); !errors.Is(err, want) || b.clock() != ends {
				b.Errorf("got %v after %v, want %v", err, b.clock(), want)
			}
		})
	}
}
