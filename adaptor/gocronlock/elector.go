package gocronlock

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"holdfast"
	"holdfast/elect"
)

// An Elector implements gocron's Elector: jobs run only on the primary. The zero
// value is ready to use. Pass its Serve method to a candidate,
//
//	go candidate.Run(ctx, elector.Serve) // candidate is an *elect.Elector
//
// and pass the Elector to the scheduler with gocron.WithDistributedElector.
type Elector struct {
	mu     sync.Mutex
	office *office // nil while not in office

	tasks atomic.Int64 // made by Task
}

// office is one time in office.
type office struct {
	ctx   context.Context
	grant *holdfast.Grant
	jobs  sync.WaitGroup

	failures failureLog
}

// Serve is the work function for [elect.Elector.Run]. It blocks until ctx is done and
// all jobs created by [Elector.Task] have returned, so that the next primary's jobs
// start after them.
func (e *Elector) Serve(ctx context.Context, g *holdfast.Grant) error {
	o := &office{ctx: ctx, grant: g}
	e.enter(o)
	<-ctx.Done()
	e.enter(nil)
	o.jobs.Wait()
	return nil
}

func (e *Elector) enter(o *office) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.office = o
}

// IsLeader returns nil if this process is primary according to the local clock, and
// [elect.ErrNotPrimary] otherwise.
func (e *Elector) IsLeader(context.Context) error {
	e.mu.Lock()
	o := e.office
	e.mu.Unlock()
	if o == nil || o.ctx.Err() != nil || o.grant.Err() != nil {
		return elect.ErrNotPrimary
	}
	return nil
}

// Task returns a job function for gocron's NewTask. It calls work with the primary's
// grant and a context that ends when gocron cancels the job or the term ends. Other
// jobs are not cancelled, and may overlap those of the next primary.
//
// An error of work goes to slog's default logger. gocron does not tell a task its job's name,
// so the log numbers the tasks in the order of the calls to Task.
func (e *Elector) Task(work func(ctx context.Context, g *holdfast.Grant) error) func(context.Context) error {
	number := e.tasks.Add(1)
	return func(ctx context.Context) error {
		e.mu.Lock()
		o := e.office
		if o == nil {
			e.mu.Unlock()
			return elect.ErrNotPrimary
		}
		o.jobs.Add(1) // with mu held: Serve waits only after it has left
		e.mu.Unlock()
		defer o.jobs.Done()
		err := within(ctx, o.ctx, func(ctx context.Context) error { return work(ctx, o.grant) })
		job := fmt.Sprintf("task %d of %s", number, o.grant.Lock())
		o.failures.report(slog.Default(), jobFailed, job, unlessStopped(ctx, unlessStopped(o.ctx, err)))
		return err
	}
}
