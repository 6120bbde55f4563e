package shard

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"sync/atomic"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/base/arming"
	"holdfast/internal/client/locker"
	"holdfast/internal/client/workctx"
)

var (
	errReturned = errors.New("the function returned before it was cancelled")
	errHung     = errors.New("the function was cancelled and has not returned")
)

// A task is the goroutine that acquires one shard, runs its function and releases it.
type task struct {
	index   int
	try     bool // it does not queue
	isProbe bool // it only arms the shard's gate
	cancel  context.CancelCauseFunc
	started atomic.Bool  // the shard was acquired and its gate armed
	gate    arming.Probe // nil without a gate; valid once the task has started or finished

	// These are valid once the task has finished.
	failure error // why the worker should rest
	outage  error // why the gate could not be reached
	unsure  bool  // the outage is only a check that took too long, so the gate may just be slow
}

// cancelWait cancels the task unless its function has started.
func (t *task) cancelWait() {
	if !t.started.Load() {
		t.cancel(ErrMoved)
	}
}

// start runs the task of a shard.
func (w *worker) start(ctx context.Context, index int, try bool) {
	t := &task{index: index, try: try}
	w.tasks[index] = t
	w.spawn(ctx, t, func(ctx context.Context) {
		if grant := w.acquire(ctx, t); grant != nil {
			w.call(ctx, t, grant)
		}
	})
}

// spawn calls run on a new goroutine, and then sends the task on w.finished.
func (w *worker) spawn(ctx context.Context, t *task, run func(context.Context)) {
	ctx, t.cancel = context.WithCancelCause(ctx)
	go func() {
		defer func() {
			if value := recover(); value != nil {
				w.reportPanic(t.index, value)
			}
			t.cancel(nil)
			w.finished <- t
		}()
		run(ctx)
	}()
}

// acquire returns the task's shard with its gate armed. Otherwise it returns nil, and notes in
// the task what has failed.
func (w *worker) acquire(ctx context.Context, t *task) *holdfast.Grant {
	opts := append(slices.Clip(w.opts.Acquire), locker.StopsWork)
	if w.opts.AcquireFor != nil {
		opts = append(opts, w.opts.AcquireFor(t.index)...)
	}
	if w.opts.Gate != nil {
		opts = append(opts, holdfast.Arm(w.opts.Gate(t.index)))
	}
	opts = append(opts, holdfast.Candidate())
	lock := Lock(w.name, w.count, t.index)
	ctx = arming.Listen(ctx, arming.Listener{
		Lock:  lock,
		Begin: func(gate arming.Probe) { t.gate = gate },
		Outage: func(err error, _ bool) {
			t.outage = err
			t.cancel(err) // a retry would queue again, and take the shard from its next holder
		},
	})
	grant, err := w.client.Acquire(ctx, lock, cluster.AcquireOptions{Try: t.try, Value: w.opts.Value}, opts...)
	if err != nil && ctx.Err() == nil && !isTransient(err) {
		t.failure = err
	}
	return grant
}

// isTransient reports whether an acquire may be repeated without a rest.
func isTransient(err error) bool {
	kinds := []error{holdfast.ErrBusy, holdfast.ErrHeldByYou, holdfast.ErrUnavailable, holdfast.ErrOverloaded, holdfast.ErrLost, holdfast.ErrSessionLost}
	return !errors.Is(err, holdfast.ErrArm) && slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
}

// call runs the shard's function until the grant is lost or stop is done, and then
// releases the grant.
func (w *worker) call(stop context.Context, t *task, grant *holdfast.Grant) {
	defer func() { _ = grant.Release(stop) }() // an unconfirmed release continues in the background
	t.started.Store(true)
	if stop.Err() != nil {
		return
	}
	ctx, cancel := workctx.WithCancelCause(grant.Context())
	defer cancel(nil)
	defer context.AfterFunc(stop, func() { cancel(context.Cause(stop)) })()
	defer w.trackStop(ctx, t.index)()

	w.opts.Logger.Info("shard started", "shard", t.index, "token", grant.Token().Number)
	t.failure = errReturned // also if the function ends its goroutine
	err := w.work(ctx, t.index, grant)
	switch lost := grant.Cause(); {
	case lost != nil && lost.Cause == holdfast.CauseLiveness:
		t.failure = lost
	case lost != nil && lost.Cause != holdfast.CauseClosed:
		t.failure = nil
		if lost.Cause != holdfast.CauseRevoked {
			w.countFailure(fmt.Errorf("shard %d: %w", t.index, lost))
		}
		w.opts.Logger.Warn("shard lost", "shard", t.index, "cause", lost)
	case lost != nil || ctx.Err() != nil || w.stopErr() != nil:
		// ctx ends later than Run's context, which may also have stopped the function's input.
		t.failure = nil
		w.opts.Logger.Info("shard stopped", "shard", t.index, "cause", context.Cause(ctx), "result", err)
	case err != nil:
		t.failure = err
	}
	if t.failure != nil {
		t.checkGate(stop)
	}
}

// reportPanic ends Run, which continues the first panic on its caller's goroutine. The
// original stack would be lost there, so it is printed here.
func (w *worker) reportPanic(index int, value any) {
	err := fmt.Errorf("shard %d panicked: %v", index, value)
	fmt.Fprintf(os.Stderr, "holdfast: %v\n%s", w.wrap(err), debug.Stack())
	w.panicked.CompareAndSwap(nil, &value)
	w.fail(err)
}
