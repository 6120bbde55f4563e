package holdfast_test

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/engine/memlock"
	"holdfast/internal/testkit/logtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/schedule"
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
	// A schedule's job has a session of its own, with another TTL.
	"RunOnceForSchedule": func(ctx context.Context, l *holdfast.FencedLocker, fn plainWork) error {
		due, err := schedule.Parse("0 0 * * *", "UTC")
		if err != nil {
			return err
		}
		work := func(ctx context.Context, _ *holdfast.Grant) error { return fn(ctx) }
		_, err = l.RunOnceForSchedule(ctx, "billing", due, work)
		return err
	},
	"RunAll": func(ctx context.Context, l *holdfast.FencedLocker, fn plainWork) error {
		wants := []holdfast.Want{holdfast.Named("accounts"), holdfast.Named("billing")}
		return l.RunAll(ctx, wants, func(ctx context.Context, _ *holdfast.Set) error { return fn(ctx) })
	},
}

// Close freed the lock after 10 s, and the next holder started beside the function.
func TestCloseKeepsALockUntilItsFunctionReturns(t *testing.T) {
	for name, call := range callsWithAFunction {
		for _, stopping := range []time.Duration{0, 9 * time.Second, time.Hour} {
			t.Run(name+"/"+stopping.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newOnceFixture(t)
					closing := testutil.Must(f.service.Locker(nil))(t)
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
					testutil.Check(t, closing.Close(t.Context()))
					if took := time.Since(began); took != min(stopping, 10*time.Second) {
						t.Errorf("Close returned after %v", took)
					}
					g := testutil.Must(f.holder.Acquire(t.Context(), "billing"))(t)
					if took := time.Since(began); took != stopping {
						t.Errorf("the next holder got the lock after %v, want %v", took, stopping)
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

// Close ended the checks of Alive, so a function that hung afterwards kept its lock for ever.
func TestAliveStillLimitsAFunctionAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newOnceFixture(t)
		hangsAt := time.Now().Add(10 * time.Minute)
		var checks atomic.Int64
		alive := holdfast.Alive(time.Second, 3, func() error {
			checks.Add(1)
			if time.Now().After(hangsAt) {
				return errors.New("no progress")
			}
			return nil
		})
		run := func(lock string, duration time.Duration) error {
			return f.holder.Run(t.Context(), lock, func(context.Context, *holdfast.Grant) error {
				<-time.After(duration)
				return nil
			}, alive)
		}
		results := make(chan error)
		go func() { results <- run("slow", time.Minute) }()
		go func() { results <- run("hung", time.Hour) }()
		synctest.Wait()
		testutil.Check(t, f.holder.Close(t.Context()))

		<-results
		before := checks.Load()
		<-time.After(time.Minute)
		if n := checks.Load() - before; n < 59 || n > 61 {
			t.Errorf("%d checks in a minute, want those of the one function that is left", n)
		}
		testutil.Must(f.job.Acquire(t.Context(), "hung", holdfast.UntilClose()))(t)
		if late := time.Since(hangsAt); late < 0 || late > 2*holdfast.DefaultTTL {
			t.Errorf("the next holder got the lock %v after the function began to hang", late)
		}
		<-results
	})
}

// The functions share a session, which must last until the last one has returned, in whichever order.
func TestCloseKeepsALockAfterAnotherFunctionHasReturned(t *testing.T) {
	for _, slow := range []string{"first", "second"} {
		synctest.Test(t, func(t *testing.T) {
			f := newOnceFixture(t)
			var functions sync.WaitGroup
			defer functions.Wait()
			for _, lock := range []string{"first", "second"} {
				stopping := time.Minute
				if lock == slow {
					stopping = time.Hour
				}
				functions.Go(func() {
					_ = f.holder.Run(t.Context(), lock, func(ctx context.Context, _ *holdfast.Grant) error {
						<-ctx.Done()
						<-time.After(stopping)
						return nil
					})
				})
				synctest.Wait()
			}
			began := time.Now()
			testutil.Check(t, f.holder.Close(t.Context()))
			testutil.Must(f.job.Acquire(t.Context(), slow, holdfast.UntilClose()))(t)
			if took := time.Since(began); took != time.Hour {
				t.Errorf("the next holder got the %s lock after %v, want an hour", slow, took)
			}
		})
	}
}

func TestCloseInsideAFunctionDoesNotWaitForIt(t *testing.T) {
	for name, call := range callsWithAFunction {
		synctest.Test(t, func(t *testing.T) {
			f := newOnceFixture(t)
			began := time.Now()
			err := call(t.Context(), f.holder, func(ctx context.Context) error {
				testutil.Check(t, f.holder.Close(ctx))
				if _, err := f.job.TryAcquire(t.Context(), "billing"); !errors.Is(err, holdfast.ErrBusy) {
					t.Errorf("%s: another locker's try during the function: %v", name, err)
				}
				return nil
			})
			if took := time.Since(began); took > 0 || !errors.Is(err, holdfast.ErrLost) {
				t.Errorf("%s returned %v after %v", name, err, took)
			}
		})
	}
}

// A handle is a grant or a set, as its caller uses it.
type handle interface {
	Context() context.Context
	Release(context.Context, ...holdfast.ReleaseOption) error
}

type acquireCall = func(context.Context, *holdfast.FencedLocker, ...holdfast.HoldOption) (handle, error)

// callsWithAHandle all take the lock "billing".
var callsWithAHandle = map[string]acquireCall{
	"Acquire": func(ctx context.Context, l *holdfast.FencedLocker, opts ...holdfast.HoldOption) (handle, error) {
		return l.Acquire(ctx, "billing", asAcquireOptions(opts)...)
	},
	"TryAcquire": func(ctx context.Context, l *holdfast.FencedLocker, opts ...holdfast.HoldOption) (handle, error) {
		return l.Efficiency().TryAcquire(ctx, "billing", opts...)
	},
	"AcquireAll": func(ctx context.Context, l *holdfast.FencedLocker, opts ...holdfast.HoldOption) (handle, error) {
		other := holdfast.Named("customers", asAcquireOptions(opts)...)
		return l.AcquireAll(ctx, []holdfast.Want{holdfast.Named("billing"), other})
	},
}

func asAcquireOptions(opts []holdfast.HoldOption) (all []holdfast.AcquireOption) {
	for _, opt := range opts {
		all = append(all, opt)
	}
	return all
}

// Close freed a grant from Acquire, and the next holder started beside its work.
func TestCloseKeepsAGrantUntilItIsReleased(t *testing.T) {
	for name, acquire := range callsWithAHandle {
		log := logtest.CaptureDefault(t)
		synctest.Test(t, func(t *testing.T) {
			f := newOnceFixture(t)
			held := testutil.Must(acquire(t.Context(), f.holder))(t)
			began := time.Now()
			testutil.Check(t, f.holder.Close(t.Context()))
			testutil.Check(t, f.holder.Close(t.Context()))
			lost, ok := errors.AsType[*holdfast.Lost](context.Cause(held.Context()))
			if !ok || lost.Cause != holdfast.CauseClosed || time.Since(began) > 0 {
				t.Errorf("%s: the work was told %v after %v", name, lost, time.Since(began))
			}
			time.AfterFunc(time.Hour, func() { _ = held.Release(t.Context()) })
			testutil.Must(f.job.Acquire(t.Context(), "billing", holdfast.UntilClose()))(t)
			if took := time.Since(began); took != time.Hour {
				t.Errorf("%s: the next holder got the lock after %v, want an hour", name, took)
			}
		})
		if text := log.String(); strings.Count(text, keptWarning) != 1 || !strings.Contains(text, "billing") {
			t.Errorf("%s: want one warning that names the lock:\n%s", name, text)
		}
	}
}

const keptWarning = "keeps these locks"

func TestCloseFreesAGrantWithoutWork(t *testing.T) {
	log := logtest.CaptureDefault(t)
	for name, acquire := range callsWithAHandle {
		for _, isReleased := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				f := newOnceFixture(t)
				if isReleased {
					testutil.Check(t, testutil.Must(acquire(t.Context(), f.holder))(t).Release(t.Context()))
				} else {
					defer runtime.KeepAlive(testutil.Must(acquire(t.Context(), f.holder, holdfast.UntilClose()))(t))
				}
				testutil.Check(t, f.holder.Close(t.Context()))
				if holder := f.service.Lock("billing").Holder; holder != nil {
					t.Errorf("%s, released %t: the lock is held by %v", name, isReleased, holder)
				}
			})
		}
	}
	if strings.Contains(log.String(), keptWarning) {
		t.Errorf("Close has warned:\n%s", log)
	}
}

func TestAClosedLockerFreesAGrantThatIsCollected(t *testing.T) {
	for _, acquire := range callsWithAHandle {
		service := memlock.New(nil)
		defer service.Close()
		l := testutil.Must(service.Locker(&holdfast.Options{TTL: time.Hour}))(t)
		held := testutil.Must(acquire(t.Context(), l))(t)
		testutil.Check(t, l.Close(t.Context()))
		runtime.KeepAlive(held)
		testwait.Until(t, "the lock to be free", func() bool {
			runtime.GC()
			return service.Lock("billing").Holder == nil
		})
	}
}

// A grant with UntilClose must not stay for another one's sake.
func TestCloseFreesOtherGrantsBesideARunningFunction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newOnceFixture(t)
		plain := testutil.Must(f.holder.Acquire(t.Context(), "plain", holdfast.UntilClose()))(t)
		finish, result := make(chan struct{}), make(chan error)
		go func() {
			result <- callsWithAFunction["Run"](t.Context(), f.holder, func(context.Context) error {
				<-finish
				return nil
			})
		}()
		synctest.Wait()
		testutil.Check(t, f.holder.Close(t.Context()))

		if lost := plain.Cause(); lost == nil || lost.Cause != holdfast.CauseClosed {
			t.Errorf("the plain grant reports the loss %v", lost)
		}
		testutil.Must(f.job.TryAcquire(t.Context(), "plain", holdfast.UntilClose()))(t)
		if _, err := f.job.TryAcquire(t.Context(), "billing"); !errors.Is(err, holdfast.ErrBusy) {
			t.Errorf("a try for the function's lock: %v", err)
		}
		if _, err := f.holder.TryAcquire(t.Context(), "other"); !errors.Is(err, holdfast.ErrLockerClosed) {
			t.Errorf("a try of the closed locker: %v", err)
		}
		testutil.Check(t, f.holder.Close(t.Context()))
		close(finish)
		<-result
	})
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
	for _, want := range []string{
		"the lock stays held: a job succeeds by returning nil", keptWarning,
	} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, log)
		}
	}
}
