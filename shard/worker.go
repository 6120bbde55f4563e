package shard

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/base/arming"
	"holdfast/internal/base/sleep"
	"holdfast/internal/client/locker"
)

// leaveTimeout is how long the shards' functions keep running while a departing worker
// releases its permit.
const leaveTimeout = 500 * time.Millisecond

// A worker is the state of one call of Run. It joins the group, serves as a member, and
// joins again. Only the goroutine of Run uses tasks, the rests and the outage.
type worker struct {
	*observer
	work     func(context.Context, int, *holdfast.Grant) error
	fail     context.CancelCauseFunc // ends Run
	stopErr  func() error            // the Err of Run's context
	panicked atomic.Pointer[any]     // the first panic of a task

	tasks      map[int]*task
	finished   chan *task
	rest       rest   // after any failure; it applies only if no shard is left
	resting    bool   // no shard was left, so it takes none that another worker runs
	shardRests []rest // from each shard that failed
	lastError  error  // of the last shard that failed
	outage     outage
}

func newWorker(g *Group, work func(context.Context, int, *holdfast.Grant) error) *worker {
	return &worker{
		observer: newObserver(g), work: work,
		tasks: map[int]*task{}, finished: make(chan *task, g.count+1), shardRests: make([]rest, g.count),
		outage: outage{gates: map[int]arming.Probe{}},
	}
}

// run works until ctx is done or an error is permanent, and returns the cause.
func (w *worker) run(ctx context.Context) error {
	var background sync.WaitGroup
	defer background.Wait()
	w.stopErr = ctx.Err
	ctx, w.fail = context.WithCancelCause(ctx)
	defer w.fail(nil)
	defer w.awaitTasks()
	background.Go(func() { w.watch(ctx) })
	background.Go(func() { w.fail(w.poll(ctx)) })

	wasMember := false
	for failures := 0; ctx.Err() == nil; {
		permit, err := w.join(ctx)
		switch {
		case err == nil:
			wasMember, failures = true, 0
			w.serve(ctx, permit)
		case ctx.Err() != nil:
		case isPermanent(err), !wasMember && errors.Is(err, holdfast.ErrDenied):
			return err
		default:
			if mismatch := w.countMismatch(ctx, err); mismatch != nil {
				return mismatch
			}
			if w.setProblem(err) {
				w.opts.Logger.Warn("failed to join the group; retrying", "error", err)
			}
			failures++
			sleep.For(ctx, retryDelay(failures))
		}
	}
	return context.Cause(ctx)
}

func isPermanent(err error) bool {
	return errors.Is(err, holdfast.ErrInvalid) || errors.Is(err, holdfast.ErrUnsupported) || errors.Is(err, holdfast.ErrLockerClosed)
}

// join acquires a permit. It waits as a standby while all permits are taken.
func (w *worker) join(ctx context.Context) (*holdfast.Grant, error) {
	var standby sync.WaitGroup
	defer standby.Wait()
	queued, done := make(chan struct{}, 1), make(chan struct{})
	defer close(done)
	standby.Go(func() {
		select {
		case <-queued:
			w.setProblem(nil)
			w.opts.Logger.Info("waiting as a standby")
		case <-done:
		}
	})
	o := cluster.AcquireOptions{Limit: uint32(w.count), Value: w.opts.Value}
	return w.client.Acquire(ctx, membersLock(w.name), o,
		holdfast.Queued(queued), holdfast.Candidate(), locker.FixedLimit(), locker.StopsWork)
}

// countMismatch returns an error if joining failed because the group has another count.
// An exceeded quota is reported as ErrLimit too, but may pass.
func (w *worker) countMismatch(ctx context.Context, joinErr error) error {
	if !errors.Is(joinErr, holdfast.ErrLimit) {
		return nil
	}
	members, err := w.client.Get(ctx, membersLock(w.name), cluster.GetOptions{QueueLimit: 1})
	if err != nil || len(members.Holders) == 0 {
		return nil
	}
	if count := max(int(members.Limit), 1); count != w.count {
		return fmt.Errorf("%w: the group is running with %d shards, and this worker has %d; stop all workers before changing the count",
			holdfast.ErrLimit, count, w.count)
	}
	return nil
}

// serve runs this worker's shards until it loses its permit, has to rest, or ctx is done.
// It returns when the worker may join again.
func (w *worker) serve(ctx context.Context, permit *holdfast.Grant) {
	member, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(permit.Context(), func() { cancel(context.Cause(permit.Context())) })()
	// The functions outlive member, so that the worker can release its permit first.
	functions, stopFunctions := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stopFunctions(nil)

	if w.awaitOtherCounts(member) {
		w.setProblem(nil)
		w.opts.Logger.Info("joined the group")
		w.follow(member, functions, permit)
	}
	cause, lost := context.Cause(member), permit.Cause()
	if cause == nil {
		cause = fmt.Errorf("resting after a failure: %w", w.lastError)
	}
	w.setProblem(cause)
	w.opts.Logger.Info("leaving the group", "cause", cause)
	w.leave(ctx, permit, lost != nil, func() { stopFunctions(cause) })

	switch {
	case lost != nil && lost.Cause == holdfast.CauseRevoked:
		sleep.For(ctx, w.opts.Rest)
	case lost == nil:
		w.restOutside(ctx)
	}
}

// leave cancels the waits, releases the permit, and then stops and releases the shards.
// In that order the other members queue for the shards while they are still running. A
// worker that has lost its permit stops them at once. It does not wait for the functions,
// because one that hangs would keep the worker from joining again.
func (w *worker) leave(ctx context.Context, permit *holdfast.Grant, lost bool, stopFunctions func()) {
	for _, t := range w.tasks {
		t.cancelWait()
	}
	if lost {
		stopFunctions()
	}
	timer := time.AfterFunc(leaveTimeout, stopFunctions)
	_ = permit.Release(ctx) // an unconfirmed release continues in the background
	timer.Stop()
	stopFunctions()
}

func (w *worker) awaitTasks() {
	for len(w.tasks) > 0 || w.outage.probing {
		w.reap(<-w.finished)
	}
}

// awaitOtherCounts waits until no shard of another count is held, and reports whether
// that happened before ctx was done. The semaphore keeps out members with another count,
// but they release their permits before their shards.
func (w *worker) awaitOtherCounts(ctx context.Context) bool {
	for failures := 1; ctx.Err() == nil; failures++ {
		err := w.findOtherCount(ctx)
		if err == nil {
			return true
		}
		if ctx.Err() == nil && w.setProblem(err) {
			w.opts.Logger.Warn("not starting any shard yet", "cause", err)
		}
		sleep.For(ctx, retryDelay(failures))
	}
	return false
}

func (w *worker) findOtherCount(ctx context.Context) error {
	for lock, err := range w.client.List(ctx, w.name+"/", cluster.ListOptions{PageSize: 1000}) {
		if err != nil {
			return err
		}
		if count, _, ok := parseLock(w.name, lock.Name); ok && count != w.count && len(lock.Holders) > 0 {
			return fmt.Errorf("lock %q is still held: it belongs to a group of %d shards, and this worker has %d", lock.Name, count, w.count)
		}
	}
	return nil
}

// restOutside waits without a permit until the rest has ended and a gate answers, so that
// the other members and the standbys cover this worker's share. It cuts the rest short if
// nobody else is taking a shard that has not failed here.
func (w *worker) restOutside(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx) // ends a probe
	defer cancel()
	for w.outage.cutOff || w.rest.active(time.Now()) {
		var restEnded <-chan time.Time
		if !w.outage.cutOff {
			restEnded = time.After(time.Until(w.rest.until))
		}
		select {
		case <-w.updated:
		case <-restEnded:
		case <-w.outage.due:
			w.startProbe(ctx)
		case t := <-w.finished:
			w.reap(t)
		case <-ctx.Done():
			return
		}
		if !w.outage.cutOff && w.isNeeded() {
			return
		}
	}
}

// isNeeded reports whether nobody is taking a shard that has not failed here.
func (w *worker) isNeeded() bool {
	v, now := w.latest.Load(), time.Now()
	for index := range v.shards {
		if v.unclaimed(index, now) && !w.shardRests[index].active(now) && !w.outage.affects(index) {
			return true
		}
	}
	return false
}
