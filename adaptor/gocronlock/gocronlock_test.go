package gocronlock_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
	"go.uber.org/goleak"

	"holdfast"
	"holdfast/adaptor/gocronlock"
	"holdfast/elect"
	"holdfast/engine/cluster"
	"holdfast/engine/memlock"
	"holdfast/internal/server"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/logtest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/virtual"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// outcome is how one tick of a job ended in one scheduler: nil, what the job
// returned, or why it was skipped.
type outcome struct {
	skipped bool
	err     error
}

// tick runs a job once, now, in a scheduler of its own.
func tick(t *testing.T, o gocron.SchedulerOption, job string, work any, opts ...gocron.JobOption) <-chan outcome {
	t.Helper()
	s, err := gocron.NewScheduler(o, gocron.WithStopTimeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if virtual.Active(t) {
			// Shutdown spins until the job has released its lock, which stops virtual time.
			<-time.After(time.Second)
		}
		if err := s.Shutdown(); err != nil {
			t.Error(err)
		}
	})
	ended := make(chan outcome, 1)
	_, err = s.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), gocron.NewTask(work), append(opts, gocron.WithName(job),
		gocron.WithEventListeners(
			gocron.AfterJobRuns(func(uuid.UUID, string) { ended <- outcome{} }),
			gocron.AfterJobRunsWithError(func(_ uuid.UUID, _ string, err error) { ended <- outcome{err: err} }),
			gocron.AfterJobRunsWithPanic(func(uuid.UUID, string, any) {}), // so that gocron recovers, and calls the one above
			gocron.AfterLockError(func(_ uuid.UUID, _ string, err error) { ended <- outcome{skipped: true, err: err} }),
		))...)
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	return ended
}

func newLocker(t *testing.T, s *memlock.Service) *holdfast.FencedLocker {
	t.Helper()
	l, err := s.Locker(&holdfast.Options{Label: t.Name(), KeepaliveInterval: 50 * time.Millisecond, CallTimeout: 2 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := lockertest.Close(l); err != nil {
			t.Error(err)
		}
	})
	return l
}

func newService(t *testing.T) *memlock.Service {
	s := memlock.New(nil)
	t.Cleanup(s.Close)
	return s
}

// free waits until nobody holds a lock.
func free(t *testing.T, s *memlock.Service, lock string) {
	t.Helper()
	for end := time.Now().Add(time.Minute); s.Lock(lock).Holder != nil; <-time.After(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%s is still held by %v", lock, s.Lock(lock).Holder)
		}
	}
}

func TestOneSchedulerRunsTheJob(t *testing.T) {
	s := newService(t)
	begun, end := make(chan struct{}), make(chan struct{})
	one := gocronlock.Efficiency(newLocker(t, s).Efficiency())
	first := tick(t, gocron.WithDistributedLocker(one), "job", one.Task("job", func(context.Context, *holdfast.Hold) error {
		close(begun)
		<-end
		return nil
	}))
	<-begun
	other := gocronlock.Fenced(newLocker(t, s))
	second := <-tick(t, gocron.WithDistributedLocker(other), "job", func() { t.Error("the job runs twice at a time") })
	if !second.skipped || !errors.Is(second.err, holdfast.ErrBusy) {
		t.Errorf("the second scheduler: %+v", second)
	}
	close(end)
	if o := <-first; o.skipped || o.err != nil {
		t.Errorf("the first scheduler: %+v", o)
	}
	free(t, s, "job")
}

func TestLossEndsTheJob(t *testing.T) {
	s := newService(t)
	l := gocronlock.Fenced(newLocker(t, s))
	ended := tick(t, gocron.WithDistributedLocker(l), "job", l.Task("job", func(ctx context.Context, g *holdfast.Grant) error {
		if g.Token().Lock != "job" {
			t.Errorf("token %v", g.Token())
		}
		if err := s.Expel(s.Lock("job").Holder.Session, "an operator"); err != nil {
			t.Error(err)
		}
		<-ctx.Done()
		if !errors.Is(context.Cause(ctx), holdfast.ErrLost) {
			t.Errorf("the job was ended by %v", context.Cause(ctx))
		}
		return nil
	}))
	if o := <-ended; !errors.Is(o.err, holdfast.ErrLost) {
		t.Errorf("a job that lost its lock ended with %v", o.err)
	}
}

func TestNothingStaysHeld(t *testing.T) {
	failure := errors.New("no paper")
	for name, work := range map[string]func(context.Context, *holdfast.Grant) error{
		"error": func(context.Context, *holdfast.Grant) error { return failure },
		"panic": func(context.Context, *holdfast.Grant) error { panic(failure) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t)
			l := gocronlock.Fenced(newLocker(t, s))
			if o := <-tick(t, gocron.WithDistributedLocker(l), "job", l.Task("job", work)); o.err == nil || o.skipped {
				t.Errorf("got %+v", o)
			}
			free(t, s, "job")
		})
	}
	t.Run("shutdown", func(t *testing.T) {
		s := newService(t)
		l := gocronlock.Fenced(newLocker(t, s))
		scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(l))
		if err != nil {
			t.Fatal(err)
		}
		begun := make(chan struct{})
		_, err = scheduler.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()),
			gocron.NewTask(l.Task("job", func(ctx context.Context, g *holdfast.Grant) error {
				close(begun)
				<-ctx.Done()
				if g.Err() != nil {
					t.Error("the lock was given back while the job still ran")
				}
				return context.Cause(ctx)
			})), gocron.WithName("job"))
		if err != nil {
			t.Fatal(err)
		}
		scheduler.Start()
		<-begun
		if err := scheduler.Shutdown(); err != nil {
			t.Error(err)
		}
		free(t, s, "job")
	})
}

// TestTaskWantsItsLock: a job whose name is not the one that gocron locks, or
// that no locker was asked for, does not run.
func TestTaskWantsItsLock(t *testing.T) {
	l := gocronlock.Fenced(newLocker(t, newService(t)))
	task := l.Task("billing", func(context.Context, *holdfast.Grant) error {
		t.Error("runs without its lock")
		return nil
	})
	if o := <-tick(t, gocron.WithDistributedLocker(l), "another name", task); o.err == nil {
		t.Error("no error")
	}
}

// hosts starts a Holdfast service, and returns what dials it as one more host.
func hosts(t *testing.T) func() *cluster.Client {
	t.Helper()
	srv := servertest.Start(t, server.Config{})
	return func() *cluster.Client {
		t.Helper()
		c, err := cluster.Dial(t.Context(), srv.Addr(), &cluster.Options{Dialer: virtual.NetDialer(t), Clock: virtual.Clock(t)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { lockertest.Close(c) })
		return c
	}
}

// released waits until nobody holds a lock of a Holdfast service.
func released(t *testing.T, c *cluster.Client, lock string) {
	t.Helper()
	for {
		if l, err := c.Get(t.Context(), lock, cluster.GetOptions{}); err != nil || len(l.Holders) == 0 {
			return
		}
	}
}

func oncePerHour(t *testing.T) holdfast.AcquireOption {
	t.Helper()
	once, err := cluster.AcquireOptions{OncePer: time.Hour, RetryFailed: true}.Option()
	if err != nil {
		t.Fatal(err)
	}
	return once
}

// TestCasebookC60_ShortJobAndSkewedClocks has the tick of a second scheduler
// come when the first one's run has ended already.
func TestCasebookC60_ShortJobAndSkewedClocks(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		dial, once := hosts(t), oncePerHour(t)
		log := logtest.CaptureDefault(t)
		ticks := func(job string, result error, opts ...holdfast.AcquireOption) (all [2]outcome) {
			for i := range all {
				c := dial()
				l := gocronlock.Fenced(c.Locker(), opts...)
				all[i] = <-tick(t, gocron.WithDistributedLocker(l), job, l.Task(job, func(context.Context, *holdfast.Grant) error { return result }))
				released(t, c, job)
			}
			return all
		}
		if all := ticks("plain", nil); all != [2]outcome{} {
			t.Errorf("a lock that lasts for the run: got %v, and the doc says that both run", all)
		}
		if all := ticks("once", nil, once); all[0] != (outcome{}) || !all[1].skipped || !errors.Is(all[1].err, holdfast.ErrClosed) {
			t.Errorf("once per hour: %v", all)
		}
		if strings.Contains(log.String(), "gocronlock") {
			t.Errorf("a closed lock was logged as a failure:\n%s", log)
		}
		failure := errors.New("no paper")
		if all := ticks("failing", failure, once); all[0].err != failure || all[1].err != failure {
			t.Errorf("once per hour, and it fails: %v", all)
		}
	})
}

// TestSkippedRunLeavesThePeriodOpen: a host has the lock, and gocron asks it only
// then whether the job may run. It may not.
func TestSkippedRunLeavesThePeriodOpen(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		dial, once := hosts(t), oncePerHour(t)
		work := func(context.Context, *holdfast.Grant) error { return nil }
		first := dial()
		l := gocronlock.Fenced(first.Locker(), once)
		asked := make(chan struct{})
		tick(t, gocron.WithDistributedLocker(l), "job", l.Task("job", work), gocron.WithEventListeners(
			gocron.BeforeJobRunsSkipIfBeforeFuncErrors(func(uuid.UUID, string) error {
				close(asked)
				return errors.New("not on this host")
			})))
		<-asked
		released(t, first, "job")
		l = gocronlock.Fenced(dial().Locker(), once)
		if o := <-tick(t, gocron.WithDistributedLocker(l), "job", l.Task("job", work)); o != (outcome{}) {
			t.Errorf("the next host got %+v", o)
		}
	})
}

// Its failures were recorded as successes, so it was never retried.
func TestRetriedJobWithoutATaskIsRefused(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		log := logtest.CaptureDefault(t)
		l := gocronlock.Fenced(hosts(t)().Locker(), oncePerHour(t))
		o := <-tick(t, gocron.WithDistributedLocker(l), "job", func() {})
		if !o.skipped || !errors.Is(o.err, holdfast.ErrInvalid) || !strings.Contains(log.String(), "Task") {
			t.Errorf("got %+v, with the log %q", o, log)
		}
	})
}

func TestCloseKeepsTheLockOfARunningTask(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		dial := hosts(t)
		closing, other := dial(), dial()
		l := gocronlock.Fenced(closing.Locker())
		result := tick(t, gocron.WithDistributedLocker(l), "job", l.Task("job", func(ctx context.Context, _ *holdfast.Grant) error {
			go closing.Close(t.Context())
			<-ctx.Done()
			<-time.After(20 * time.Second) // longer than Close waits
			_, err := other.Locker().TryAcquire(t.Context(), "job")
			return err
		}))
		if o := <-result; !errors.Is(o.err, holdfast.ErrBusy) {
			t.Errorf("another host's try got %+v", o)
		}
		released(t, other, "job")
	})
}

func TestJobsRunInOffice(t *testing.T) {
	s := newService(t)
	var candidates [2]gocronlock.Elector
	var offices [2]*elect.Elector
	ctx, cancel := context.WithCancel(t.Context())
	stopped := make(chan error, len(candidates))
	for i := range candidates {
		e, err := elect.New(newLocker(t, s), "scheduler", nil)
		if err != nil {
			t.Fatal(err)
		}
		offices[i] = e
		go func() { stopped <- e.Run(ctx, candidates[i].Serve) }()
		for i == 0 && candidates[0].IsLeader(ctx) != nil { // the first one is first in office
			<-time.After(time.Millisecond)
		}
	}
	for offices[1].Standing().State != elect.Queued {
		<-time.After(time.Millisecond)
	}
	if err := candidates[1].IsLeader(ctx); !errors.Is(err, elect.ErrNotPrimary) {
		t.Errorf("not in office: %v", err)
	}
	begun, leaves := make(chan struct{}), make(chan struct{})
	ended := tick(t, gocron.WithDistributedElector(&candidates[0]), "job", candidates[0].Task(func(ctx context.Context, g *holdfast.Grant) error {
		close(begun)
		<-ctx.Done()
		close(leaves)
		if !errors.Is(context.Cause(ctx), elect.ErrSteppedDown) || g.Token().Number != 1 {
			t.Errorf("ended by %v, token %v", context.Cause(ctx), g.Token())
		}
		if candidates[0].IsLeader(ctx) == nil || candidates[1].IsLeader(ctx) == nil {
			t.Error("somebody is in office while the old primary's job ends")
		}
		return nil
	}))
	<-begun
	if err := offices[0].StepDown(ctx); err != nil {
		t.Error(err)
	}
	<-leaves
	if o := <-ended; o.err != nil {
		t.Error(o.err)
	}
	for candidates[1].IsLeader(ctx) != nil {
		<-time.After(time.Millisecond)
	}
	if err := candidates[0].Task(nil)(ctx); !errors.Is(err, elect.ErrNotPrimary) {
		t.Errorf("a job out of office: %v", err)
	}
	cancel()
	for range candidates {
		<-stopped
	}
}

// Replicas start at different times, so a DurationJob ticks on each in turn.
func TestDurationJobOnThreeReplicas(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const period = 30 * time.Second
		dial := hosts(t)
		once, err := cluster.AcquireOptions{OncePer: period}.Option()
		if err != nil {
			t.Fatal(err)
		}
		var plain, limited atomic.Int32
		for range 3 {
			locker := dial().Locker()
			s, err := gocron.NewScheduler()
			if err != nil {
				t.Fatal(err)
			}
			defer s.Shutdown()
			add := func(name string, runs *atomic.Int32, opts ...holdfast.AcquireOption) error {
				_, err := s.NewJob(gocron.DurationJob(period), gocron.NewTask(func() { runs.Add(1) }),
					gocron.WithName(name), gocron.WithDistributedJobLocker(gocronlock.Fenced(locker, opts...)))
				return err
			}
			if err := errors.Join(add("plain", &plain), add("limited", &limited, once)); err != nil {
				t.Fatal(err)
			}
			s.Start()
			<-time.After(period / 4)
		}
		<-time.After(10 * period)
		if plain.Load() != 30 || limited.Load() != 10 {
			t.Errorf("%d runs with a plain locker and %d with OncePer; want 30 and 10", plain.Load(), limited.Load())
		}
	})
}
