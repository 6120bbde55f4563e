package gocronlock_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"

	"holdfast"
	"holdfast/adaptor/gocronlock"
	"holdfast/elect"
	"holdfast/engine/memlock"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/logtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

var errNoPaper = errors.New("no paper")

// A replica has a locker that logs to a buffer. It runs in virtual time.
type replica struct {
	*testing.T
	service *memlock.Service
	link    drivertest.FencedLink
	locker  *holdfast.FencedLocker
	jobs    *gocronlock.Locker[*holdfast.Grant]
	log     proc.Buffer
}

func newReplica(t *testing.T) *replica {
	r, began := &replica{T: t, service: newService(t)}, time.Now()
	r.link = drivertest.NewFencedLink(r.service.Driver())
	r.locker = testutil.Must(holdfast.NewFencedLocker(r.link, &holdfast.Options{
		Clock: func() time.Duration { return time.Since(began) }, Logger: slog.New(slog.NewTextHandler(&r.log, nil)),
	}))(t)
	t.Cleanup(func() { lockertest.Close(r.locker) })
	r.jobs = gocronlock.Fenced(r.locker)
	return r
}

// run makes the calls of gocron for one run, and drops their errors as gocron does.
func (r *replica) run(ctx context.Context, job string, work func(context.Context, *holdfast.Grant) error) {
	task := r.jobs.Task(job, work)
	if lock, err := r.jobs.Lock(ctx, job); err == nil {
		_ = task(ctx)
		_ = lock.Unlock(ctx)
	}
}

func (r *replica) expel() {
	testutil.Check(r, r.service.Expel(r.service.Lock("job").Holder.Session, "an operator"))
}

func (r *replica) wantLogged(text string, times int) {
	r.Helper()
	if got := strings.Count(r.log.String(), text); got != times {
		r.Errorf("%q was logged %d times, want %d:\n%s", text, got, times, r.log.String())
	}
}

func succeed(context.Context, *holdfast.Grant) error { return nil }
func fail(context.Context, *holdfast.Grant) error    { return errNoPaper }

// Without WithName, gocron locks the name of the function, and dropped the task's complaint.
func TestJobWithoutANameIsLogged(t *testing.T) {
	log := logtest.CaptureDefault(t)
	jobs := gocronlock.Fenced(newLocker(t, newService(t)))
	scheduler := testutil.Must(gocron.NewScheduler(gocron.WithDistributedLocker(jobs)))(t)
	defer scheduler.Shutdown()
	testutil.Must(scheduler.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), gocron.NewTask(jobs.Task("billing", succeed))))(t)
	scheduler.Start()
	testwait.Until(t, "the advice", func() bool { return strings.Contains(log.String(), `set gocron.WithName(\"billing\")`) })
}

func TestOnlyFailuresAreLogged(t *testing.T) {
	for name, c := range map[string]struct {
		scenario func(r *replica)
		want     string // the only message, if any
	}{
		"error": {func(r *replica) { r.run(r.Context(), "job", fail) }, `a job failed" job=job error="no paper"`},
		"outage": {func(r *replica) {
			r.link.Cut()
			r.run(r.Context(), "job", succeed)
		}, "could not be acquired"},
		"loss": {func(r *replica) {
			r.run(r.Context(), "job", func(ctx context.Context, _ *holdfast.Grant) error {
				r.expel()
				<-ctx.Done()
				return context.Cause(ctx)
			})
		}, "lost its lock"},
		"release": {func(r *replica) {
			r.run(r.Context(), "job", func(context.Context, *holdfast.Grant) error { r.link.Cut(); return nil })
		}, "failed to release"},
		"own cancellation": {func(r *replica) {
			r.run(r.Context(), "job", func(context.Context, *holdfast.Grant) error { return context.Canceled })
		}, "a job failed"},
		"success": {func(r *replica) { r.run(r.Context(), "job", succeed) }, ""},
		"overlap": {func(r *replica) {
			r.run(r.Context(), "job", func(ctx context.Context, _ *holdfast.Grant) error { r.run(ctx, "job", fail); return nil })
		}, ""},
		"busy": {func(r *replica) {
			other := testutil.Must(r.service.Locker(nil))(r)
			defer other.Close(r.Context())
			testutil.Check(r, other.Run(r.Context(), "job", func(ctx context.Context, _ *holdfast.Grant) error { r.run(ctx, "job", fail); return nil }))
		}, ""},
		"shutdown": {func(r *replica) {
			ctx, shutDown := context.WithCancel(r.Context())
			r.run(ctx, "job", func(ctx context.Context, _ *holdfast.Grant) error { shutDown(); <-ctx.Done(); return ctx.Err() })
			r.run(ctx, "job", succeed)
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newReplica(t)
				c.scenario(r)
				r.wantLogged("level=ERROR", min(len(c.want), 1))
				if c.want != "" {
					r.wantLogged(c.want, 1)
				}
			})
		})
	}
}

func TestRepeatedFailureIsLoggedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplica(t)
		for range 60 {
			r.run(t.Context(), "job", fail)
			<-time.After(time.Second)
		}
		r.wantLogged("no paper", 1)
		r.run(t.Context(), "job", fail)
		r.wantLogged("no paper", 2)
		r.run(t.Context(), "other", fail)
		r.wantLogged("no paper", 3)
		r.run(t.Context(), "job", succeed)
		r.run(t.Context(), "job", fail)
		r.wantLogged("no paper", 4)
	})
}

// The end of a run that had lost its lock removed the record of the next run, which then did nothing.
func TestLateUnlockLeavesTheNextRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplica(t)
		lost := testutil.Must(r.jobs.Lock(t.Context(), "job"))(t)
		r.expel()
		<-time.After(holdfast.DefaultTTL)
		next := testutil.Must(r.jobs.Lock(t.Context(), "job"))(t)
		testutil.Check(t, lost.Unlock(t.Context()))
		testutil.Check(t, r.jobs.Task("job", succeed)(t.Context()))
		testutil.Check(t, next.Unlock(t.Context()))
	})
}

func TestElectorLogsFailedTasks(t *testing.T) {
	log := logtest.CaptureDefault(t)
	synctest.Test(t, func(t *testing.T) {
		var elector gocronlock.Elector
		candidate := testutil.Must(elect.New(newReplica(t).locker, "scheduler", nil))(t)
		ctx, stop := context.WithCancel(t.Context())
		go candidate.Run(ctx, elector.Serve)
		<-time.After(time.Second)
		_, _ = elector.Task(fail)(t.Context()), elector.Task(fail)(t.Context())
		_ = elector.Task(func(ctx context.Context, _ *holdfast.Grant) error { stop(); <-ctx.Done(); return ctx.Err() })(t.Context())
		stop()
		<-time.After(time.Second)
	})
	if got := log.String(); strings.Count(got, "a job failed") != 2 || !strings.Contains(got, `job="task 2 of scheduler" error="no paper"`) {
		t.Errorf("the log is:\n%s", got)
	}
}
