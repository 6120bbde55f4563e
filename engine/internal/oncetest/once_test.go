//go:build integration

package oncetest

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/fence"
	"holdfast/internal/testkit/testwait"
)

type work = func(context.Context, *holdfast.Grant) error

var errJob = errors.New("the job has failed")

// errRevoke tells the work of [job.hold] to have its grant revoked.
var errRevoke = errors.New("revoke the grant")

func succeed(context.Context, *holdfast.Grant) error { return nil }
func fail(context.Context, *holdfast.Grant) error    { return errJob }

// ran stands for a result that is no skip.
const ran holdfast.SkipReason = ""

// A job is one lock, with a locker on each of two hosts.
type job struct {
	*testing.T
	service
	here, other *holdfast.FencedLocker
}

// A call is a call of RunOnceFor that has returned.
type call struct {
	holdfast.RunResult
	err   error
	calls int // of the function
}

func (j job) call(l *holdfast.FencedLocker, key string, fn work, opts ...holdfast.AcquireOption) call {
	return j.callIn(j.Context(), l, key, fn, opts...)
}

func (j job) callIn(ctx context.Context, l *holdfast.FencedLocker, key string, fn work, opts ...holdfast.AcquireOption) (c call) {
	c.RunResult, c.err = l.RunOnceFor(ctx, j.Name(), key, func(ctx context.Context, g *holdfast.Grant) error {
		c.calls++
		return fn(ctx, g)
	}, opts...)
	return c
}

func (j job) check(c call, want holdfast.SkipReason, wantErr error) call {
	j.Helper()
	hasRun := want != ran
	if c.Skipped != want || c.Ran != (want == ran) || (c.calls == 1) != c.Ran || (c.Run != nil) != hasRun || !errors.Is(c.err, wantErr) {
		j.Fatalf("got %+v after %d calls and error %v; want the reason %q and error %v", c.RunResult, c.calls, c.err, want, wantErr)
	}
	return c
}

// refused checks a call that did not run. outcome is that of the key's run, or "" if it has none.
func (j job) refused(c call, want error, outcome string) {
	j.Helper()
	got := ""
	if c.Run != nil {
		got = c.Run.Outcome
	}
	if c.Ran || c.Skipped != "" || c.calls != 0 || got != outcome || !errors.Is(c.err, want) {
		j.Fatalf("got %+v after %d calls and error %v; want the outcome %q and error %v", c.RunResult, c.calls, c.err, outcome, want)
	}
}

// want runs work that succeeds on this host.
func (j job) want(key string, want holdfast.SkipReason, opts ...holdfast.AcquireOption) call {
	j.Helper()
	return j.check(j.call(j.here, key, succeed, opts...), want, nil)
}

// hold starts a run on the other host. Its work returns the argument of finish.
func (j job) hold(key string) (finish func(error) call) {
	started, result, done := make(chan struct{}), make(chan error), make(chan call, 1)
	go func() {
		done <- j.call(j.other, key, func(_ context.Context, g *holdfast.Grant) error {
			close(started)
			select {
			case err := <-result:
				if err == errRevoke {
					j.revoke(g.Token())
				}
				return err
			case <-j.Context().Done():
				return nil
			}
		})
	}()
	select {
	case <-started:
	case c := <-done:
		j.Fatalf("the holder did not start: %v, %v", c.RunResult, c.err)
	}
	return func(err error) call {
		result <- err
		return <-done
	}
}

// queue starts a call on this host, and returns once it waits.
func (j job) queue(key string, opts ...holdfast.AcquireOption) (await func() call) {
	queued, done := make(chan struct{}, 1), make(chan call, 1)
	go func() { done <- j.call(j.here, key, succeed, append(opts, holdfast.Queued(queued))...) }()
	select {
	case <-queued:
	case c := <-done:
		j.Fatalf("the call did not wait: %v, %v", c.RunResult, c.err)
	}
	return func() call { return <-done }
}

type gateFunc func() error

func (f gateFunc) Arm(context.Context, fence.Token) error { return f() }

var (
	retry     = holdfast.RetryFailed()
	noWait    = holdfast.WaitAtMost(0)
	shortWait = holdfast.WaitAtMost(50 * time.Millisecond)
	longWait  = holdfast.WaitAtMost(time.Hour)
)

var onceCases = map[string]func(job){
	"a key runs once": func(j job) {
		j.check(j.call(j.other, "monday", succeed), ran, nil)
		run := j.want("monday", holdfast.SkippedSucceeded).Run
		if run.Key != "monday" || run.Attempts != 1 || run.Label != "job" || run.Ended.Before(run.Started) || run.ForgetIn < 44*24*time.Hour {
			j.Errorf("got the run %+v", run)
		}
		j.want("monday", holdfast.SkippedSucceeded, retry)
		j.want("monday", holdfast.SkippedSucceeded, retry, noWait)
		j.want("tuesday", ran)
	},
	"an error is a failure": func(j job) {
		j.check(j.call(j.other, "k", fail), ran, errJob)
		j.refused(j.call(j.here, "k", succeed), holdfast.ErrClosed, "failed")
		j.want("k", ran, retry)
		if run := j.want("k", holdfast.SkippedSucceeded, retry).Run; run.Attempts != 2 {
			j.Errorf("got the run %+v", run)
		}
	},
	"a panic is a failure": func(j job) {
		defer func() {
			if recovered := recover(); recovered != errJob {
				j.Fatalf("recovered %v", recovered)
			}
			j.refused(j.call(j.here, "k", succeed), holdfast.ErrClosed, "failed")
			j.want("k", ran, retry)
		}()
		j.call(j.other, "k", func(context.Context, *holdfast.Grant) error { panic(errJob) })
	},
	"the end of the goroutine is a failure": func(j job) {
		var wg sync.WaitGroup
		wg.Go(func() {
			j.call(j.other, "k", func(context.Context, *holdfast.Grant) error { runtime.Goexit(); return nil })
		})
		wg.Wait()
		j.refused(j.call(j.here, "k", succeed), holdfast.ErrClosed, "failed")
	},
	"a skip inside the work is no skip of the call": func(j job) {
		inner := &holdfast.Error{Op: "try", Kind: holdfast.ErrBusy}
		j.check(j.call(j.here, "k", func(context.Context, *holdfast.Grant) error { return inner }), ran, inner)
	},
	"a retry meets a running key": func(j job) {
		finish := j.hold("k")
		j.want("k", holdfast.SkippedRunning, retry, noWait)
		j.refused(j.call(j.here, "k", succeed, retry, shortWait), holdfast.ErrBusy, "running")
		j.check(finish(nil), ran, nil)
	},
	"another goroutine runs the key": func(j job) {
		j.here = j.other
		finish := j.hold("k")
		j.want("k", holdfast.SkippedRunning, noWait)
		j.want("k", holdfast.SkippedRunning, retry, noWait)
		j.want("k", holdfast.SkippedRunning, holdfast.SkipRunning())
		j.refused(j.call(j.here, "k", succeed), holdfast.ErrBusy, "running")
		j.refused(j.call(j.here, "k", succeed, shortWait), holdfast.ErrBusy, "running")
		await := j.queue("k", longWait)
		finish(nil)
		j.check(await(), holdfast.SkippedSucceeded, nil)
	},
	"the context of work that has ended is outside it": func(j job) {
		var kept context.Context
		j.check(j.call(j.here, "k", func(_ context.Context, g *holdfast.Grant) error {
			kept = context.WithoutCancel(g.Context())
			j.refused(j.callIn(kept, j.here, "k", succeed, retry), holdfast.ErrHeldByYou, "")
			return nil
		}), ran, nil)
		j.check(j.callIn(kept, j.here, "k", succeed), holdfast.SkippedSucceeded, nil)
	},
	"another key is awaited": func(j job) {
		finish := j.hold("monday")
		await := j.queue("tuesday")
		finish(nil)
		j.check(await(), ran, nil)
	},
	"a retry takes over a failure": func(j job) {
		finish := j.hold("k")
		await := j.queue("k", retry)
		finish(errJob)
		j.check(await(), ran, nil)
	},
	"a retry is skipped after a success": func(j job) {
		finish := j.hold("k")
		await := j.queue("k", retry)
		finish(nil)
		j.check(await(), holdfast.SkippedSucceeded, nil)
	},
	"a busy lock leaves the key unused": func(j job) {
		j.check(j.call(j.here, "failed", fail), ran, errJob)
		finish := j.hold("monday")
		j.refused(j.call(j.here, "tuesday", succeed, noWait), holdfast.ErrBusy, "")
		j.refused(j.call(j.here, "tuesday", succeed, shortWait), holdfast.ErrBusy, "")
		j.refused(j.call(j.here, "failed", succeed, retry, noWait), holdfast.ErrBusy, "failed")
		j.refused(j.call(j.here, "failed", succeed, retry, shortWait), holdfast.ErrBusy, "failed")
		j.refused(j.call(j.other, "tuesday", succeed, noWait), holdfast.ErrBusy, "")
		finish(nil)
		j.want("tuesday", ran)
		j.want("failed", ran, retry)
	},
	"a short wait gets a free lock": func(j job) {
		j.want("monday", ran, holdfast.WaitAtMost(time.Nanosecond))
		j.want("tuesday", ran, noWait)
	},
	"the wait does not limit the work": func(j job) {
		j.check(j.call(j.here, "k", func(ctx context.Context, _ *holdfast.Grant) error {
			if _, limited := ctx.Deadline(); limited {
				return errors.New("the work has a deadline")
			}
			<-time.After(20 * time.Millisecond)
			return ctx.Err()
		}, holdfast.WaitAtMost(time.Millisecond)), ran, nil)
	},
	"the end of the context is an error": func(j job) {
		finish := j.hold("monday")
		ctx, cancel := context.WithTimeout(j.Context(), 50*time.Millisecond)
		defer cancel()
		result, err := j.here.RunOnceFor(ctx, j.Name(), "tuesday", succeed, holdfast.WaitAtMost(time.Hour))
		if result != (holdfast.RunResult{}) || !errors.Is(err, context.DeadlineExceeded) {
			j.Errorf("got %v and error %v", result, err)
		}
		finish(nil)
		j.want("tuesday", ran)
	},
	"a gate that fails leaves the key unused": func(j job) {
		c := j.call(j.other, "k", succeed, holdfast.Arm(gateFunc(func() error { return errJob })))
		if c.RunResult != (holdfast.RunResult{}) || c.calls != 0 || !errors.Is(c.err, holdfast.ErrArm) {
			j.Errorf("got %+v", c)
		}
		j.want("k", ran)
	},
	"a run that Close has told to stop is no success": func(j job) {
		j.check(j.call(j.other, "k", func(ctx context.Context, _ *holdfast.Grant) error {
			return j.other.Close(ctx)
		}), ran, holdfast.ErrLost)
		j.refused(j.call(j.here, "k", succeed), holdfast.ErrClosed, "failed")
		j.want("k", ran, retry)
	},
	"a revoked run is no success": func(j job) {
		j.check(j.call(j.other, "k", func(_ context.Context, g *holdfast.Grant) error {
			j.revoke(g.Token())
			return nil
		}), ran, holdfast.ErrLost)
		j.refused(j.call(j.here, "k", succeed), holdfast.ErrClosed, "lost")
		j.want("k", ran, retry)
	},
	"a maximum hold ends the run": func(j job) {
		var c call
		testwait.Until(j, "a run that starts within its maximum hold", func() bool {
			c = j.call(j.other, "k", func(ctx context.Context, _ *holdfast.Grant) error {
				<-ctx.Done()
				return nil
			}, holdfast.MaxHold(300*time.Millisecond))
			return c.err == nil || c.Ran
		})
		if lost, ok := errors.AsType[*holdfast.Lost](c.err); !ok || lost.Cause != holdfast.CauseMaxHold {
			j.Errorf("got %v and error %v", c.RunResult, c.err)
		}
		j.want("k", ran, retry)
	},
	"a forgotten key runs again": func(j job) {
		j.want("k", ran, holdfast.Remember(time.Second))
		testwait.Until(j, "the second run", func() bool { return j.call(j.other, "k", succeed).Ran })
	},
	"concurrent calls run once": func(j job) {
		var calls atomic.Int32
		var wg sync.WaitGroup
		for i := range 12 {
			wg.Go(func() {
				c := j.call([]*holdfast.FencedLocker{j.here, j.other}[i%2], "k", succeed, longWait)
				calls.Add(int32(c.calls))
				if c.err != nil {
					j.Error(c.err)
				}
			})
		}
		wg.Wait()
		if calls.Load() != 1 {
			j.Errorf("the job ran %d times", calls.Load())
		}
	},
	"bad input uses no key": func(j job) {
		const years = 2 * 365 * 24 * time.Hour
		for _, key := range []string{"", strings.Repeat("k", 129), "a\nb", "e\u0301", "\xff"} {
			if c := j.call(j.here, key, succeed); !errors.Is(c.err, holdfast.ErrInvalid) || c.calls != 0 {
				j.Errorf("key %q: got %+v", key, c)
			}
		}
		for i, option := range []holdfast.AcquireOption{
			holdfast.Remember(time.Millisecond), holdfast.Remember(-time.Hour), holdfast.Remember(years),
			holdfast.MaxHold(-1), holdfast.MaxHold(years), holdfast.WaitAtMost(-1), nil,
		} {
			if c := j.call(j.here, "k", succeed, option); !errors.Is(c.err, holdfast.ErrInvalid) || c.calls != 0 {
				j.Errorf("option %d: got %+v", i, c)
			}
		}
		j.refused(j.call(j.here, "k", succeed, retry, holdfast.SkipRunning()), holdfast.ErrInvalid, "")
		if _, err := j.here.RunOnceFor(j.Context(), j.Name(), "k", nil); !errors.Is(err, holdfast.ErrInvalid) {
			j.Errorf("without a function: %v", err)
		}
		j.want("k", ran)
	},
}

func TestRunOnceFor(t *testing.T) {
	onEachEngine(t, func(t *testing.T, s service) {
		for name, test := range onceCases {
			t.Run(name, func(t *testing.T) {
				j := job{t, s, s.connect(), s.connect()}
				defer j.here.Close(t.Context())
				defer j.other.Close(t.Context())
				test(j)
			})
		}
	})
}
