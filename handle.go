package holdfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"time"

	"holdfast/driver"
	"holdfast/fence"
	"holdfast/internal/client/watchdog"
)

// handle is what a Grant and a Hold are made of. It must not lead back to
// them, nor to a locker, so that the runtime can tell when these are dropped.
type handle struct {
	s       *session
	id      string
	lock    string
	token   fence.Token
	ctx     context.Context // ends with the grant
	cancel  context.CancelCauseFunc
	watched bool            // it has a liveness callback
	cleanup runtime.Cleanup // calls drops; set before the handle is handed out

	// dropped is set when neither a Grant nor its context leads here any
	// more. The session's next tick sees it: the runtime's own goroutine
	// must not touch timers of a testing/synctest bubble.
	dropped atomic.Bool

	// Guarded by s.mu:
	asked     bool          // Release was called
	done      bool          // the service confirmed the release
	ended     bool          // ctx is cancelled
	contended chan struct{} // made on first use; closed when ended
	loss      *Lost
	fault     error           // what the liveness callback said last
	values    context.Context // of the first Release
	released  error           // why the last attempt to release failed
	calling   chan struct{}   // closed when the last call of the liveness callback has ended
	answered  chan struct{}   // closed when the release is confirmed or refused; nil unless one waits
}

func newHandle(s *session, w *waiter, g driver.Grant) *handle {
	ctx, cancel := context.WithCancelCause(w.values)
	return &handle{s: s, id: g.ID, lock: w.lock, token: g.Token, ctx: ctx, cancel: cancel}
}

// lose, contend, confirm and attempted are called with s.mu held.

func (h *handle) lose(a watchdog.Action, err error) {
	h.loss = &Lost{Lock: h.lock, Cause: Cause(a.Cause), By: a.By, Err: cmp.Or(h.fault, err)}
	h.s.c.losses.Add(1)
	h.s.say("lock lost", "lock", h.lock, "grant", h.id, "cause", a.Cause.String(), "by", a.By, "error", h.loss.Err)
	h.end(h.loss)
}

func (h *handle) contend() {
	select {
	case h.contendedLocked() <- struct{}{}:
	default:
	}
}

// confirm is called once, when the service has confirmed the release.
func (h *handle) confirm() {
	h.done = true
	delete(h.s.mu.handles, h.id)
	h.wakeReleases()
}

func (h *handle) attempted(err error, v watchdog.Verdict) {
	h.released = err
	if v == watchdog.Refused {
		h.wakeReleases()
	}
}

func (h *handle) wakeReleases() {
	if h.answered != nil {
		close(h.answered)
		h.answered = nil
	}
}

func (h *handle) end(cause error) {
	h.cancel(cause)
	if !h.ended && h.contended != nil {
		close(h.contended)
	}
	h.ended = true
}

func (h *handle) contendedLocked() chan struct{} {
	if h.contended == nil {
		if h.contended = make(chan struct{}, 1); h.ended {
			close(h.contended)
		}
	}
	return h.contended
}

func (h *handle) contention() <-chan struct{} {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	return h.contendedLocked()
}

func (h *handle) state() State {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	now := h.s.recheck()
	switch {
	case h.loss != nil:
		return StateLost
	case h.done:
		return StateReleased
	case h.asked:
		return StateReleasing
	}
	return State(h.s.mu.m.State(now, h.id))
}

func (h *handle) lost() *Lost {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.s.recheck()
	return h.loss
}

func (h *handle) err() error {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.s.recheck()
	switch {
	case h.loss != nil:
		return h.loss
	case h.asked:
		return ErrReleased
	}
	return nil
}

func (h *handle) left() time.Duration {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	left := h.s.left()
	if h.loss != nil || h.asked {
		return 0
	}
	return left
}

// release gives the grant back and waits a bounded time.
func (h *handle) release(ctx context.Context, opts []ReleaseOption) error {
	if h.watched {
		defer h.lastCall()
	}
	s := h.s
	s.mu.Lock()
	defer s.mu.Unlock()
	h.ask(ctx, reportsFailure(opts))
	answered := h.done || s.mu.m.Finished() || h.awaitAnswer()
	switch {
	case h.done || s.mu.m.Finished():
		return nil
	case answered:
		return wrap("release", h.lock, kindOf(h.released), h.released)
	}
	return wrap("release", h.lock, ErrReleasePending, cmp.Or(h.released, errNoAnswer))
}

func reportsFailure(opts []ReleaseOption) bool {
	if len(opts) == 0 {
		return false
	}
	var o releaseOptions
	for _, opt := range opts {
		if opt != nil {
			opt.applyRelease(&o)
		}
	}
	return o.failed
}

// awaitAnswer reports whether the release was answered in time. s.mu is held, and
// unlocked during the wait.
func (h *handle) awaitAnswer() (ok bool) {
	s := h.s
	if h.answered == nil {
		h.answered = make(chan struct{})
	}
	answered := h.answered
	var timer *time.Timer
	if n := len(s.mu.timers) - 1; n >= 0 {
		timer, s.mu.timers = s.mu.timers[n], s.mu.timers[:n]
	} else {
		timer = time.NewTimer(mostRelease)
	}
	s.mu.Unlock()
	h.cleanup.Stop()
	timer.Reset(s.c.releaseBound())
	select {
	case <-answered:
		ok = true
	case <-timer.C:
	}
	timer.Stop()
	s.mu.Lock()
	s.mu.timers = append(s.mu.timers, timer)
	return ok
}

var errNoAnswer = errors.New("no answer from the service")

// ask starts or hurries the release. s.mu is held.
func (h *handle) ask(ctx context.Context, failed bool) {
	now := watchdog.Moment{At: h.s.recheck(), Jitter: uint16(rand.Uint32())}
	if !h.asked {
		h.asked, h.values = true, ctx
		h.end(ErrReleased)
	}
	h.s.perform(h.s.mu.m.Release(now, h.id, failed), outcome{})
}

// prepare makes a granted handle ready to hand out: its gates are armed and
// its liveness is watched. If that fails, the grant is released.
func (h *handle) prepare(ctx context.Context, op string, o acquireOptions) (err error) {
	ready := false
	defer func() {
		if !ready { // also when a gate panics
			_ = h.release(ctx, []ReleaseOption{Failed()}) // if not confirmed, it goes on in the background
		}
	}()
	if len(o.gates) > 0 {
		if err := h.arm(ctx, o.gates); err != nil {
			var kind error
			if _, stale := errors.AsType[*fence.StaleError](err); stale {
				kind = ErrSuperseded
			}
			return wrap(op, h.lock, kind, err)
		}
	}
	if ctx.Err() != nil {
		return wrap(op, h.lock, nil, endOf(ctx))
	}
	if loss := h.lost(); loss != nil {
		return wrap(op, h.lock, nil, loss)
	}
	if o.alive != nil {
		h.watched = true
		go h.watch(*o.alive)
	}
	ready = true
	return nil
}

// arm arms all gates in order, within ctx and the lease (E3).
func (h *handle) arm(ctx context.Context, gates []Gate) error {
	armCtx, cancel := context.WithCancelCause(h.ctx)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(endOf(ctx)) })()
	lease := h.s.c.o.TTL - h.s.c.o.Margin
	armCtx, stop := context.WithTimeoutCause(armCtx, lease, fmt.Errorf("%w: arming took longer than the lease of %v", context.DeadlineExceeded, lease))
	defer stop()
	for i, g := range gates {
		if err := armOne(armCtx, g, h.token); err != nil {
			if armCtx.Err() != nil {
				err = fmt.Errorf("%w (%w)", context.Cause(armCtx), err)
			}
			return &ArmError{Gate: g, Index: i, Err: err}
		}
	}
	return nil
}

// armOne returns at the latest when ctx ends, whatever the gate does. A gate
// that arms later raises its mark to a dead number, which harms nobody (E3).
func armOne(ctx context.Context, g Gate, t fence.Token) error {
	type result struct {
		err      error
		panicked any
	}
	done := make(chan result, 1)
	go func() {
		r := result{err: errors.New("the gate's goroutine exited without returning")}
		defer func() {
			r.panicked = recover()
			done <- r
		}()
		r.err = g.Arm(ctx, t)
	}()
	select {
	case r := <-done:
		if r.panicked != nil {
			panic(r.panicked) // in the caller's goroutine, where it can be recovered
		}
		return r.err
	case <-ctx.Done():
		return errors.New("the gate did not answer in time")
	}
}

// runGuarded calls fn and releases after it returned, panicked, or ended its
// goroutine (C33).
func runGuarded(ctx context.Context, h *handle, lease context.Context, fn func(context.Context) error) (err error) {
	runCtx, cancel := context.WithCancelCause(lease)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(endOf(ctx)) })()
	failed := true
	defer func() {
		loss := h.lost()
		var opts []ReleaseOption
		if failed {
			opts = append(opts, Failed())
		}
		released := h.release(ctx, opts)
		if loss != nil {
			released = wrap("run", h.lock, nil, loss)
		}
		if released != nil {
			err = errors.Join(err, released)
		}
	}()
	err = fn(runCtx)
	failed = err != nil
	return err
}

// leaseContext is the context of a grant. It asks the clock at every look, so
// that no work starts on a lease that ran out while the machine slept (C36).
type leaseContext struct {
	context.Context
	h *handle
}

func (c *leaseContext) check() {
	c.h.s.mu.Lock()
	defer c.h.s.mu.Unlock()
	c.h.s.recheck()
}

func (c *leaseContext) Done() <-chan struct{} {
	c.check()
	return c.Context.Done()
}

func (c *leaseContext) Err() error {
	c.check()
	return c.Context.Err()
}

func (c *leaseContext) Value(key any) any {
	c.check()
	return c.Context.Value(key)
}
