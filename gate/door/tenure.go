package door

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// Errors that report lost ownership of the mark store.
var (
	// ErrLost is wrapped while the process does not own the store. Requests are rejected
	// until it regains ownership.
	ErrLost = errors.New("lost the connection that locks the mark store")
	// ErrTaken is wrapped after another process takes over the store. This process
	// rejects all requests and must be restarted.
	ErrTaken = errors.New("another process has taken the marks")
)

// A tenure is a time without a break in which no other process has the marks. It
// is known from one confirmation for as long as silence; whoever takes the marks
// next counts with that.
type tenure struct {
	ctx     context.Context
	end     context.CancelCauseFunc
	silence time.Duration
	last    atomic.Pointer[time.Time] // when the last confirmation was asked for
	timer   *time.Timer
}

func newTenure(asked time.Time, silence time.Duration) *tenure {
	t := &tenure{silence: silence}
	t.ctx, t.end = context.WithCancelCause(context.Background())
	t.last.Store(&asked)
	t.timer = time.AfterFunc(time.Until(asked.Add(silence)), func() { _ = t.over() })
	return t
}

// confirm says that the process had the marks at some moment after asked.
func (t *tenure) confirm(asked time.Time) {
	t.last.Store(&asked)
	t.timer.Reset(time.Until(asked.Add(t.silence)))
}

// over returns why the tenure has ended, or nil. Marks that cannot be lost have no
// tenure, which does not end.
func (t *tenure) over() error {
	if t == nil {
		return nil
	}
	if t.ctx.Err() == nil {
		now, last := time.Now(), *t.last.Load()
		// The wall clock also counts while the machine sleeps.
		if silent := max(now.Sub(last), now.Round(0).Sub(last.Round(0))); silent >= t.silence {
			t.end(fmt.Errorf("%w: the database has not responded for %v", ErrLost, silent.Round(time.Millisecond)))
		}
	}
	return context.Cause(t.ctx)
}

// OnLost arranges for f to be called in its own goroutine when this process may have
// lost the mark store. A successor assumes that in-flight requests end within
// MaxRequest of that moment. f is called immediately if the store is already lost,
// and never if it cannot be lost. Calling stop unregisters f.
func (v *Visit) OnLost(f func()) (stop func()) {
	if v.tenure == nil {
		return func() {}
	}
	taken := context.AfterFunc(v.tenure.ctx, f)
	return func() { taken() }
}

// Context returns a context for the request's work. It derives from ctx and is also
// cancelled if the mark store is lost (see [Visit.OnLost]). If it ends during the work,
// Config.AfterCancel applies. The caller must call cancel after the work.
func (v *Visit) Context(ctx context.Context) (_ context.Context, cancel func()) {
	if v.tenure == nil {
		return ctx, v.watch(ctx)
	}
	ctx, end := context.WithCancelCause(ctx)
	stop := v.OnLost(func() { end(context.Cause(v.tenure.ctx)) })
	stopWatching := v.watch(ctx)
	return ctx, func() {
		stopWatching()
		stop()
		end(nil)
	}
}
