package locker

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

// Handle is what a Grant and a Hold are made of. It must not lead back to
// them, nor to a locker, so that the runtime can tell when these are dropped.
type Handle struct {
	s          *session
	id         string
	lock       string
	token      fence.Token
	ctx        context.Context // ends with the grant
	cancel     context.CancelCauseFunc
	untilClose bool            // it stays held when it is no longer reachable
	watched    bool            // it has a liveness callback
	cleanup    runtime.Cleanup // calls drops; set before the handle is handed out

	// dropped is set when neither a Grant nor its context leads here any
	// more. The session's next tick sees it: the runtime's own goroutine
	// must not touch timers of a testing/synctest bubble.
	dropped atomic.Bool

	// Guarded by s.mu:
	asked     bool            // Release was called
	done      bool            // the service confirmed the release
	ended     bool            // ctx is cancelled
	contended chan struct{}   // made on first use; closed when ended
	loss      error           // from Errors.GrantLost
	fault     error           // what the liveness callback said last
	values    context.Context // of the first Release
	released  error           // why the last attempt to release failed
	calling   chan struct{}   // closed when the last call of the liveness callback has ended
	answered  chan struct{}   // closed when the release is confirmed or refused; nil unless one waits
}

func newHandle(s *session, w *waiter, g driver.Grant) *Handle {
	ctx, cancel := context.WithCancelCause(w.values)
	return &Handle{s: s, id: g.ID, lock: w.lock, token: g.Token, ctx: ctx, cancel: cancel}
}

func (h *Handle) wrap(op string, kind, err error) error {
	return h.s.c.o.Errors.CallFailed(op, h.lock, kind, err)
}

// lose, contend, confirm and attempted are called with s.mu held.

func (h *Handle) lose(a watchdog.Action, err error) {
	err = cmp.Or(h.fault, err)
	h.loss = h.s.c.o.Errors.GrantLost(h.lock, a.Cause, a.By, err)
	h.s.c.losses.Add(1)
	h.s.say("lock lost", "lock", h.lock, "grant", h.id, "cause", a.Cause.String(), "by", a.By, "error", err)
	h.end(h.loss)
}

func (h *Handle) contend() {
	select {
	case h.contendedLocked() <- struct{}{}:
	default:
	}
}

// confirm is called once, when the service has confirmed the release.
func (h *Handle) confirm() {
	h.done = true
	delete(h.s.mu.handles, h.id)
	h.wakeReleases()
}

func (h *Handle) attempted(err error, v watchdog.Verdict) {
	h.released = err
	if v == watchdog.Refused {
		h.wakeReleases()
	}
}

func (h *Handle) wakeReleases() {
	if h.answered != nil {
		close(h.answered)
		h.answered = nil
	}
}

func (h *Handle) end(cause error) {
	h.cancel(cause)
	if !h.ended && h.contended != nil {
		close(h.contended)
	}
	h.ended = true
}

func (h *Handle) contendedLocked() chan struct{} {
	if h.contended == nil {
		if h.contended = make(chan struct{}, 1); h.ended {
			close(h.contended)
		}
	}
	return h.contended
}

// Lock returns the lock's name.
func (h *Handle) Lock() string { return h.lock }

// Token returns the fencing token, which is zero unless the request was fenced.
func (h *Handle) Token() fence.Token { return h.token }

// Contended returns a channel that receives a value when another request starts waiting,
// and is closed when the grant ends.
func (h *Handle) Contended() <-chan struct{} {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	return h.contendedLocked()
}

// State checks the clock and returns the grant's state.
func (h *Handle) State() watchdog.State {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	now := h.s.recheck()
	switch {
	case h.loss != nil:
		return watchdog.Lost
	case h.done:
		return watchdog.Released
	case h.asked:
		return watchdog.Releasing
	}
	return h.s.mu.m.State(now, h.id)
}

// Loss returns the error of [Errors.GrantLost] if the grant was lost, and nil otherwise.
func (h *Handle) Loss() error {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.s.recheck()
	return h.loss
}

// Err returns the loss of the grant, [ErrReleased], or nil while the grant is valid.
func (h *Handle) Err() error {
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

// Remaining returns the time left on the lease, or 0 once the grant has ended.
func (h *Handle) Remaining() time.Duration {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	left := h.s.left()
	if h.loss != nil || h.asked {
		return 0
	}
	return left
}

// Release releases the grant and waits a bounded time for the confirmation. It uses only
// the values of ctx. failed reports that the guarded work failed.
func (h *Handle) Release(ctx context.Context, failed bool) error {
	if h.watched {
		defer h.lastCall()
	}
	s := h.s
	s.mu.Lock()
	defer s.mu.Unlock()
	h.ask(ctx, failed)
	answered := h.done || s.mu.m.Finished() || h.awaitAnswer()
	switch {
	case h.done || s.mu.m.Finished():
		return nil
	case answered:
		return h.wrap("release", kindOf(h.released), h.released)
	}
	return h.wrap("release", ErrReleasePending, cmp.Or(h.released, errNoAnswer))
}

// awaitAnswer reports whether the release was answered in time. s.mu is held, and
// unlocked during the wait.
func (h *Handle) awaitAnswer() (ok bool) {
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

// ask starts or hurries the release. s.mu is held.
func (h *Handle) ask(ctx context.Context, failed bool) {
	now := watchdog.Moment{At: h.s.recheck(), Jitter: uint16(rand.Uint32())}
	if !h.asked {
		h.asked, h.values = true, ctx
		h.end(ErrReleased)
	}
	h.s.perform(h.s.mu.m.Release(now, h.id, failed), outcome{})
}

// prepare makes a granted handle ready to hand out: its gates are armed and
// its liveness is watched. If that fails, the grant is released.
func (h *Handle) prepare(ctx context.Context, req *Request) (err error) {
	op := req.Op()
	ready := false
	defer func() {
		if !ready { // also when a gate panics
			_ = h.Release(ctx, true) // if not confirmed, it goes on in the background
		}
	}()
	if len(req.Gates) > 0 {
		if err := h.arm(ctx, req.Gates); err != nil {
			var kind error
			if _, stale := errors.AsType[*fence.StaleError](err); stale {
				kind = ErrSuperseded
			}
			return h.wrap(op, kind, err)
		}
	}
	if ctx.Err() != nil {
		return h.wrap(op, nil, endOf(ctx))
	}
	if loss := h.Loss(); loss != nil {
		return h.wrap(op, nil, loss)
	}
	if req.Liveness != nil {
		h.watched = true
		go h.watch(*req.Liveness)
	}
	h.untilClose = req.UntilClose
	ready = true
	return nil
}

// Gate is holdfast.Gate.
type Gate interface {
	Arm(ctx context.Context, t fence.Token) error
}

// arm arms all gates in order, within ctx and the lease (E3).
func (h *Handle) arm(ctx context.Context, gates []Gate) error {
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
			return h.s.c.o.Errors.GateFailed(g, i, err)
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

// Run calls fn and releases after it returned, panicked, or ended its
// goroutine (C33).
func (h *Handle) Run(ctx context.Context, lease *LeaseContext, fn func(context.Context) error) (err error) {
	runCtx, cancel := context.WithCancelCause(lease)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(endOf(ctx)) })()
	failed := true
	defer func() {
		loss := h.Loss()
		released := h.Release(ctx, failed)
		if loss != nil {
			released = h.wrap("run", nil, loss)
		}
		if released != nil {
			err = errors.Join(err, released)
		}
	}()
	err = fn(runCtx)
	failed = err != nil
	return err
}

// LeaseContext is the context of a grant. It asks the clock at every look, so
// that no work starts on a lease that ran out while the machine slept (C36).
type LeaseContext struct {
	context.Context
	h *Handle
}

// Bind makes c the context of the grant. It must be called once, before the handle is
// shared. c should be a field of the object that the user holds: when that object is
// garbage collected, the grant is abandoned, unless the request said UntilClose.
func (h *Handle) Bind(c *LeaseContext) {
	*c = LeaseContext{Context: h.ctx, h: h}
	if !h.untilClose {
		h.cleanup = runtime.AddCleanup(c, (*Handle).drops, h)
	}
}

func (c *LeaseContext) check() {
	c.h.s.mu.Lock()
	defer c.h.s.mu.Unlock()
	c.h.s.recheck()
}

// Done implements [context.Context].
func (c *LeaseContext) Done() <-chan struct{} {
	c.check()
	return c.Context.Done()
}

// Err implements [context.Context].
func (c *LeaseContext) Err() error {
	c.check()
	return c.Context.Err()
}

// Value implements [context.Context].
func (c *LeaseContext) Value(key any) any {
	c.check()
	return c.Context.Value(key)
}
