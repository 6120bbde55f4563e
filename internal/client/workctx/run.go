package workctx

import (
	"context"
	"sync"
	"time"

	"holdfast/internal/client/ctxerr"
)

// A Run has the context of one call's work. That context has the values, the deadline and the
// error of the caller's context. Its cause is that of [ctxerr.WithCause].
type Run struct {
	work   checked
	cancel context.CancelCauseFunc
	lease  Lease
	parent parent

	following sync.Once
	stop      func() bool // nil if the caller's context never ends
}

// Start begins a run, which [Run.Finish] must follow. When the lease ends, its owner must call
// [Run.Cancel].
func Start(caller context.Context, lease Lease) *Run {
	r := &Run{lease: lease}
	r.work.lease = r
	r.parent.caller = caller
	values := context.WithoutCancel(caller)
	if caller.Done() == nil {
		r.work.Context, r.cancel = context.WithCancelCause(values)
		return r
	}
	r.parent.values, r.parent.setCause = context.WithCancelCause(values)
	r.work.Context, r.cancel = context.WithCancelCause(&r.parent)
	r.stop = context.AfterFunc(caller, r.followCaller)
	return r
}

// Context returns the work's context.
func (r *Run) Context() context.Context { return &r.work }

// Cancel ends the work's context with [context.Canceled] and the cause. The lease's mutex may be
// held.
func (r *Run) Cancel(cause error) { r.cancel(cause) }

// Err implements [Lease]. It brings the work's context up to date with the caller's context and
// with the clock, and returns the error of the lease.
func (r *Run) Err() error {
	r.followCaller()
	return r.lease.Err()
}

// Finish is called when the work has returned, before the lease is released.
func (r *Run) Finish() {
	r.followCaller()
	if r.stop != nil {
		r.stop()
	}
}

// followCaller ends the work's context if the caller's has ended.
func (r *Run) followCaller() {
	if r.parent.endChild == nil || r.work.Context.Err() != nil {
		return // a web framework may have reused the caller's context since Run returned
	}
	if r.parent.caller.Err() != nil {
		r.following.Do(r.parent.endChild)
	}
}

// A parent stands between the caller's context and the work's. There are two reasons not to derive
// one directly from the other:
//
//   - The child would inherit the bare cause. Libraries such as net/http return the cause as their
//     error, and programs match that with context.Canceled.
//   - Cancelling a child calls its parent's Done. A grant cancels with its session's mutex held,
//     and the Done of an outer grant's context takes the same mutex.
type parent struct {
	caller   context.Context
	values   context.Context // also where context.Cause looks
	setCause context.CancelCauseFunc
	endChild func() // nil if the child was ended from the start, or is not a child of this parent
}

func (p *parent) Deadline() (time.Time, bool) { return p.caller.Deadline() }
func (p *parent) Done() <-chan struct{}       { return p.caller.Done() }
func (p *parent) Value(key any) any           { return p.values.Value(key) }

// Err sets the cause before it reports the end.
func (p *parent) Err() error {
	err := p.caller.Err()
	if err != nil {
		p.setCause(ctxerr.WithCause(p.caller))
	}
	return err
}

// AfterFunc is how package context registers the child. [Run.followCaller] calls end, and
// [Run.Finish] undoes the registration, where no mutex is held.
func (p *parent) AfterFunc(end func()) (stop func() bool) {
	p.endChild = end
	return func() bool { return false }
}
