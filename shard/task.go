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
)

var (
	errReturned = errors.New("the function returned before it was cancelled")
	errHung     = errors.New("the function was cancelled and has not returned")
)

// A task is the goroutine that acquires one shard, runs its function and releases it.
type task struct {
	index   int
	try     bool // it does not queue
	cancel  context.CancelCauseFunc
	started atomic.Bool // the shard was acquired and its gate armed
	failure error       // why the worker should rest; valid once the task has finished
}

// cancelWait cancels the task unless its function has started.
func (t *task) cancelWait() {
	if !t.started.Load() {
		t.cancel(ErrMoved)
	}
}

// start runs a task, which sends itself on w.finished when it has released its shard.
func (w *worker) start(ctx context.Context, index int, try bool) {
	t := &task{index: index, try: try}
	ctx, t.cancel = context.WithCancelCause(ctx)
	w.tasks[index] = t
	go func() {
		defer func() {
			if value := recover(); value != nil {
				w.reportPanic(index, value)
			}
			t.cancel(nil)
			w.finished <- t
		}()
		grant, err := w.acquire(ctx, t)
		switch {
		case err == nil:
			w.call(ctx, t, grant)
		case ctx.Err() == nil && !isTransient(err):
			t.failure = err
		}
	}()
}

func (w *worker) acquire(ctx context.Context, t *task) (*holdfast.Grant, error) {
	opts := slices.Clip(w.opts.Acquire)
	if w.opts.AcquireFor != nil {
		opts = append(opts, w.opts.AcquireFor(t.index)...)
	}
	if w.opts.Gate != nil {
		opts = append(opts, holdfast.Arm(w.opts.Gate(t.index)))
	}
	return w.client.Acquire(ctx, Lock(w.name, w.count, t.index), cluster.AcquireOptions{Try: t.try, Value: w.opts.Value}, opts...)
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
	ctx, cancel := context.WithCancelCause(grant.Context())
	defer cancel(nil)
	defer context.AfterFunc(stop, func() { cancel(context.Cause(stop)) })()
	defer w.trackStop(ctx, t.index)()

	w.opts.Logger.Info("shard started", "shard", t.index, "token", grant.Token().Number)
	t.failure = errReturned // also if the function ends its goroutine
	err := w.work(ctx, t.index, grant)
	switch lost := grant.Cause(); {
	case lost != nil && lost.Cause == holdfast.CauseLiveness:
		t.failure = lost
	case lost != nil:
		t.failure = nil
		w.opts.Logger.Warn("shard lost", "shard", t.index, "cause", lost)
	case ctx.Err() != nil:
		t.failure = nil
		w.opts.Logger.Info("shard stopped", "shard", t.index, "cause", context.Cause(ctx), "result", err)
	case err != nil:
		t.failure = err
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
