package gocronlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/go-co-op/gocron/v2"

	"holdfast"
	"holdfast/internal/client/locker"
)

// A Held is the lock held by a running job: a [*holdfast.Hold], or a
// [*holdfast.Grant], which has a token.
type Held interface {
	*holdfast.Hold | *holdfast.Grant
	Context() context.Context
	Cause() *holdfast.Lost
	Release(ctx context.Context, opts ...holdfast.ReleaseOption) error
}

// A Locker implements [gocron.Locker]: a job runs if its lock, which has the
// job's name, is free at that moment. Otherwise this run is skipped, and
// gocron's listener AfterLockError gets the reason. A job does not overlap
// itself within one scheduler either.
//
// gocron logs no failure, so the Locker does; see the package documentation.
type Locker[H Held] struct {
	try      func(ctx context.Context, job string, promises holdfast.HoldOption) (H, error)
	logger   func() *slog.Logger // of the locker; it may return nil
	failures failureLog

	mu    sync.Mutex
	runs  map[string]*run[H] // by the name of the job
	tasks map[string]bool    // names of the jobs whose functions Task made
}

// Efficiency returns a Locker for jobs whose duplicate runs are harmless.
func Efficiency(l *holdfast.EfficiencyLocker, opts ...holdfast.HoldOption) *Locker[*holdfast.Hold] {
	return newLocker(l.Logger, func(ctx context.Context, job string, promises holdfast.HoldOption) (*holdfast.Hold, error) {
		return l.TryAcquire(ctx, job, append(slices.Clip(opts), promises)...)
	})
}

// Fenced returns a Locker for jobs that may repeat, but must not overlap. They must write
// through a gate, with the token from [Locker.Task].
func Fenced(l *holdfast.FencedLocker, opts ...holdfast.AcquireOption) *Locker[*holdfast.Grant] {
	return newLocker(l.Logger, func(ctx context.Context, job string, promises holdfast.HoldOption) (*holdfast.Grant, error) {
		return l.TryAcquire(ctx, job, append(slices.Clip(opts), promises)...)
	})
}

func newLocker[H Held](logger func() *slog.Logger, try func(context.Context, string, holdfast.HoldOption) (H, error)) *Locker[H] {
	return &Locker[H]{try: try, logger: logger, runs: make(map[string]*run[H]), tasks: make(map[string]bool)}
}

func (l *Locker[H]) report(message, job string, err error) {
	l.failures.report(cmp.Or(l.logger(), slog.Default()), message, job, err)
}

// unlessTaken returns err, or nil if it says only that another run has, or had, its turn.
func unlessTaken(err error) error {
	if errors.Is(err, holdfast.ErrBusy) || errors.Is(err, holdfast.ErrHeldByYou) || errors.Is(err, holdfast.ErrClosed) {
		return nil
	}
	return err
}

// run is one run of a job. It implements [gocron.Lock].
type run[H Held] struct {
	l      *Locker[H]
	job    string
	held   H
	failed bool // written by the goroutine that calls Unlock later
}

// Lock is called by gocron before each run of a job.
func (l *Locker[H]) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	held, err := l.try(ctx, job, l.promises(job))
	l.report(lockFailed, job, unlessStopped(ctx, unlessTaken(err)))
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	// A task says how it ended. If it says nothing, gocron skipped the run.
	r := &run[H]{l: l, job: job, held: held, failed: l.tasks[job]}
	l.runs[job] = r
	return r, nil
}

// promises returns what the Locker can undertake for a job. Only a task tells it the outcome.
func (l *Locker[H]) promises(job string) locker.Promise {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tasks[job] {
		return locker.StopsWork | locker.ReportsOutcome
	}
	return locker.StopsWork // any other job ignores the context, but Close should still wait for it
}

// Unlock is called by gocron after the run, also if it panicked.
func (r *run[H]) Unlock(ctx context.Context) error {
	r.l.mu.Lock()
	if r.l.runs[r.job] == r { // after a loss, the next run may have begun
		delete(r.l.runs, r.job)
	}
	r.l.mu.Unlock()
	var lost error
	if cause := r.held.Cause(); cause != nil {
		lost = cause
	}
	r.l.report(lockLost, r.job, lost)
	var opts []holdfast.ReleaseOption
	if r.failed {
		opts = append(opts, holdfast.Failed())
	}
	err := r.held.Release(ctx, opts...)
	r.l.report(releaseFailed, r.job, err)
	return err
}

// Task returns a job function for [gocron.NewTask]. It calls work with the held lock
// and a context that ends, with the cause, when gocron cancels the job or the lock is
// lost. The job must have the given name ([gocron.WithName]) and use this Locker, or
// it logs an error and does not call work. A run counts as failed if it loses its lock,
// whatever work returns, or if gocron skips it after locking.
func (l *Locker[H]) Task(job string, work func(ctx context.Context, held H) error) func(context.Context) error {
	l.mu.Lock()
	l.tasks[job] = true
	l.mu.Unlock()
	return func(ctx context.Context) error {
		l.mu.Lock()
		r := l.runs[job]
		l.mu.Unlock()
		if r == nil {
			err := fmt.Errorf("gocronlock: job %q runs without its lock: set gocron.WithName(%[1]q), and configure the scheduler with this Locker and no Elector", job)
			l.report(lockMissing, job, err)
			return err
		}
		r.failed = true // unless work returns
		err := within(ctx, r.held.Context(), func(ctx context.Context) error { return work(ctx, r.held) })
		l.report(jobFailed, job, unlessStopped(ctx, unlessStopped(r.held.Context(), err))) // Unlock reports a loss
		if lost := r.held.Cause(); lost != nil {
			err = errors.Join(err, lost)
		}
		r.failed = err != nil
		return err
	}
}

// within calls work with the context of a lease that also ends with ctx.
func within(ctx, lease context.Context, work func(context.Context) error) error {
	job, cancel := context.WithCancelCause(lease)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })()
	return work(&jobContext{Context: job, lease: lease})
}

// A jobContext is a child of a lease's context that still checks the clock. After a pause, the job
// may run before the timer that ends the lease.
type jobContext struct {
	context.Context
	lease context.Context // its Err ends the child if the lease has expired
}

func (c *jobContext) Done() <-chan struct{} {
	_ = c.lease.Err()
	return c.Context.Done()
}

func (c *jobContext) Err() error {
	_ = c.lease.Err()
	return c.Context.Err()
}
