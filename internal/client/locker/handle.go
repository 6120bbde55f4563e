package locker

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"time"

	"holdfast/driver"
	"holdfast/fence"
	"holdfast/internal/client/watchdog"
)

// A Handle is the state behind a holdfast.Grant or Hold. It must not refer to either, or
// to its [LeaseContext], so that the garbage collector can tell when the user drops them.
type Handle struct {
	s           *session
	id          string
	lock        string
	token       fence.Token
	ctx         context.Context // ends with the grant
	cancel      context.CancelCauseFunc
	cleanup     runtime.Cleanup // calls markDropped; set by Bind
	untilClose  bool
	hasLiveness bool

	// dropped is set when the LeaseContext is garbage collected. The session's next tick
	// acts on it, because the runtime's cleanup goroutine must not touch the timers of a
	// testing/synctest bubble.
	dropped atomic.Bool

	// Guarded by s.mu.
	releaseCalled bool
	released      bool            // the service confirmed the release
	ended         bool            // ctx is cancelled
	contended     chan struct{}   // made on first use; closed when ended
	loss          error           // from Errors.GrantLost
	livenessErr   error           // the failure that ended the liveness checks
	values        context.Context // of the first Release
	releaseErr    error           // of the last attempt to release
	checkDone     chan struct{}   // closed when the latest liveness check has returned
	answered      chan struct{}   // closed when the release is confirmed or refused; nil unless awaited
	onLoss        func(error)     // of the set that the grant belongs to, or nil
}

func newHandle(s *session, w *waiter, g driver.Grant) *Handle {
	ctx, cancel := context.WithCancelCause(w.values)
	return &Handle{s: s, id: g.ID, lock: w.lock, token: g.Token, ctx: ctx, cancel: cancel}
}

func (h *Handle) wrap(op string, kind, err error) error {
	return h.s.c.cfg.Errors.CallFailed(op, h.lock, kind, err)
}

// lose, contend, confirm and recordReleaseAttempt are called with s.mu held.

func (h *Handle) lose(a watchdog.Action, err error) {
	err = cmp.Or(h.livenessErr, err)
	h.loss = h.s.c.cfg.Errors.GrantLost(h.lock, a.Cause, a.By, err)
	h.s.c.losses.Add(1)
	h.s.warn("lock lost", "lock", h.lock, "grant", h.id, "cause", a.Cause.String(), "by", a.By, "error", err)
	if h.onLoss != nil {
		h.onLoss(h.loss)
	}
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
	h.released = true
	delete(h.s.mu.handles, h.id)
	h.wakeReleases()
}

func (h *Handle) recordReleaseAttempt(err error, v watchdog.Verdict) {
	h.releaseErr = err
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
	now := h.s.checkExpiry()
	switch {
	case h.loss != nil:
		return watchdog.Lost
	case h.released:
		return watchdog.Released
	case h.releaseCalled:
		return watchdog.Releasing
	}
	return h.s.mu.machine.State(now, h.id)
}

// Loss returns the error of [Errors.GrantLost] if the grant was lost, and nil otherwise.
func (h *Handle) Loss() error {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.s.checkExpiry()
	return h.loss
}

// Err returns the loss of the grant, [ErrReleased], or nil while the grant is valid.
func (h *Handle) Err() error {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.s.checkExpiry()
	switch {
	case h.loss != nil:
		return h.loss
	case h.releaseCalled:
		return ErrReleased
	}
	return nil
}

// Remaining returns the time left on the lease, or 0 once the grant has ended.
func (h *Handle) Remaining() time.Duration {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	left := h.s.remaining()
	if h.loss != nil || h.releaseCalled {
		return 0
	}
	return left
}

// Release releases the grant and waits a bounded time for the confirmation. It uses only
// the values of ctx. failed reports that the guarded work failed.
func (h *Handle) Release(ctx context.Context, failed bool) error {
	if h.hasLiveness {
		defer h.awaitCheck()
	}
	s := h.s
	s.mu.Lock()
	defer s.mu.Unlock()
	h.requestRelease(ctx, failed)
	answered := h.released || s.mu.machine.Finished() || h.awaitAnswer()
	switch {
	case h.released || s.mu.machine.Finished():
		return nil
	case answered:
		return h.wrap("release", kindOf(h.releaseErr), h.releaseErr)
	}
	return h.wrap("release", ErrReleasePending, cmp.Or(h.releaseErr, errNoAnswer))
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
	if n := len(s.mu.idleTimers) - 1; n >= 0 {
		timer, s.mu.idleTimers = s.mu.idleTimers[n], s.mu.idleTimers[:n]
	} else {
		timer = time.NewTimer(maxReleaseWait)
	}
	s.mu.Unlock()
	h.cleanup.Stop()
	timer.Reset(s.c.releaseTimeout())
	select {
	case <-answered:
		ok = true
	case <-timer.C:
	}
	timer.Stop()
	s.mu.Lock()
	s.mu.idleTimers = append(s.mu.idleTimers, timer)
	return ok
}

// requestRelease starts the release, or retries it at once. s.mu is held.
func (h *Handle) requestRelease(ctx context.Context, failed bool) {
	now := watchdog.Moment{At: h.s.checkExpiry(), Jitter: uint16(rand.Uint32())}
	if !h.releaseCalled {
		h.releaseCalled, h.values = true, ctx
		h.end(ErrReleased)
	}
	h.s.perform(h.s.mu.machine.Release(now, h.id, failed), outcome{})
}

// Run calls fn with a context that ends with ctx or with lease, the grant's context. It
// releases the grant after fn has returned, panicked or ended its goroutine.
func (h *Handle) Run(ctx context.Context, lease *LeaseContext, fn func(context.Context) error) (err error) {
	runCtx, cancel := context.WithCancelCause(lease)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(contextError(ctx)) })()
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
