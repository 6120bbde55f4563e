package locker

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"holdfast/internal/client/watchdog"
	"holdfast/internal/driver"
)

// waiter is an acquire request in one session.
type waiter struct {
	id           watchdog.Request
	lock         string
	terms        driver.Terms
	candidate    bool
	notifyQueued chan<- struct{} // may be nil
	values       context.Context // the caller's context; its cancellation does not count
	begun        watchdog.Instant
	try          bool
	queued       atomic.Bool           // the service has reported the request as queued
	failure      atomic.Pointer[error] // of the last failed attempt since that report

	onQueued  func() // markQueued
	irregular bool   // the engine may still use onQueued after the result, so w is not reused

	done        chan struct{} // receives a value with the result: either h or err is set
	settled     chan struct{} // made when abandoned; closed when nothing is held or queued
	h           *Handle
	kind        error // the sentinel for err, or nil
	err         error
	lastErr     error // of the last attempt
	restartable bool  // the session was lost before the service confirmed the request
	unreachable bool  // the session was lost because its renewals failed
}

// markQueued records that the service has queued the request. It must not block or take
// s.mu, because the engine may hold a lock of its own.
func (w *waiter) markQueued() {
	w.failure.Store(nil)
	if w.queued.Swap(true) || w.notifyQueued == nil {
		return
	}
	select {
	case w.notifyQueued <- struct{}{}:
	default:
	}
}

func (w *waiter) wake() {
	select {
	case w.done <- struct{}{}:
	default:
	}
}

func (w *waiter) settle() {
	if w.settled != nil {
		close(w.settled)
	}
}

// begin starts an acquire.
func (s *session) begin(ctx context.Context, req *Request) (*waiter, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.refusesRequests {
		return nil, errSessionOver // the caller asks the client for another session, and learns why
	}
	w := s.mu.spareWaiters.Get()
	if w.done == nil {
		w.done, w.onQueued = make(chan struct{}, 1), w.markQueued
	}
	w.lock, w.terms, w.notifyQueued, w.values, w.try = req.Lock, req.Terms, req.Queued, ctx, req.Try
	w.candidate = req.Candidate
	w.terms.AwaitsLimit = req.awaitedLimit != 0 && !req.Try
	now := s.now()
	w.begun = now.At
	id, acts, err := s.mu.machine.Begin(now, req.Try)
	if err == nil {
		w.id = id
		setAt(&s.mu.waiters, int(id.Lane), w)
	}
	s.perform(acts, nil)
	if errors.Is(err, watchdog.ErrOver) {
		s.c.retire(s)
		err = errSessionOver
	}
	return w, err
}

// await waits for the result. If ctx ends first, it cancels the request or releases the grant.
func (s *session) await(ctx context.Context, w *waiter) (*Handle, error) {
	select {
	case <-w.done:
	case <-ctx.Done():
		s.abandon(w)
		if w.h == nil {
			var err error
			w.kind, err = interrupted(ctx, s.obstacle(w, s.awaitSettled(w)))
			return nil, err
		}
	}
	if w.h != nil && ctx.Err() != nil {
		w.h.releaseUnused(ctx)
		var err error
		w.kind, err = interrupted(ctx, s.obstacle(w, true))
		return nil, err
	}
	h, err := w.h, w.err
	if h != nil {
		s.recycle(w)
	}
	return h, err
}

// recycle offers a waiter for reuse after its caller has taken the grant from done.
func (s *session) recycle(w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !w.irregular {
		*w = waiter{done: w.done, onQueued: w.onQueued}
		s.mu.spareWaiters.Put(w)
	}
}

// waiter returns the waiter of a request, or nil if it has none left. s.mu is held.
func (s *session) waiter(id watchdog.Request) *waiter {
	if w := s.mu.waiters[id.Lane]; w != nil && w.id == id {
		return w
	}
	return nil
}

// takeWaiter removes and returns the waiter of a request, if it has one. s.mu is held.
func (s *session) takeWaiter(id watchdog.Request) *waiter {
	w := s.waiter(id)
	if w != nil {
		s.mu.waiters[id.Lane] = nil
	}
	return w
}

// obstacle returns what kept an abandoned request from being granted. responsive
// says whether the service confirmed its cancellation.
func (s *session) obstacle(w *waiter, responsive bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if failure := w.failure.Load(); failure != nil {
		return *failure
	}
	if w.queued.Load() && responsive {
		return ErrBusy
	}
	return cmp.Or(s.mu.keepaliveErr, w.lastErr, errNoAnswer)
}

// abandon cancels a request whose caller has stopped waiting. The result may have arrived
// just before.
func (s *session) abandon(w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.irregular = true; s.waiter(w.id) == w {
		w.settled = make(chan struct{})
	}
	if w.h != nil || w.err != nil {
		return
	}
	w.err = context.Canceled // so that no result is delivered
	s.perform(s.mu.machine.Abandon(s.now(), w.id), nil)
}

// awaitSettled waits briefly for the service to confirm a cancellation, and reports
// whether it did.
func (s *session) awaitSettled(w *waiter) bool {
	if w.settled == nil {
		return true
	}
	timeout := time.NewTimer(min(s.c.cfg.CallTimeout, time.Second))
	defer timeout.Stop()
	select {
	case <-w.settled:
	case <-s.finished:
	case <-timeout.C:
		return false
	}
	return true
}

// grant completes a waiter with a new handle. s.mu is held.
func (s *session) grant(a *watchdog.Action, g *driver.Grant) {
	w := s.takeWaiter(a.Request)
	t := &w.terms
	w.h = &Handle{s: s, id: g.ID, lock: w.lock, token: g.Token, values: w.values, lockDelay: t.LockDelay, hasOutcome: t.RecordsOutcome()}
	w.h.wasQueued = w.queued.Load()
	if t.Run != nil {
		w.h.key = t.Run.Key
	}
	if t.OncePer > 0 && !t.RetryFailed {
		w.h.period = new(g.Token) // also for a locker that hides tokens
	}
	if w.h.run = s.runOf(t.Run); w.h.run != nil {
		w.h.run.token = g.Token
	}
	setAt(&s.mu.handles, a.Slot, w.h)
	w.wake()
	w.settle()
}

// failWaiter completes a waiter with an error. s.mu is held.
func (s *session) failWaiter(id watchdog.Request, kind, err error) {
	w := s.takeWaiter(id)
	if w != nil && w.h == nil && w.err == nil {
		w.kind, w.err = kind, err
		w.wake()
		w.settle()
	}
}

// giveUp fails a waiter because the service has not responded for a whole TTL. The waiter
// stays registered until its request is settled. s.mu is held.
func (s *session) giveUp(id watchdog.Request) {
	w := s.waiter(id)
	if w == nil || w.err != nil {
		return
	}
	w.kind, w.err = kindOf(w.lastErr), w.lastErr
	if w.kind == nil {
		w.kind = ErrUnavailable
	}
	if w.err == nil {
		w.err = driver.Because(driver.NoAnswer, errors.New("no answer"))
	}
	w.wake()
}

func (s *session) settled(id watchdog.Request) {
	if w := s.takeWaiter(id); w != nil {
		w.settle()
	}
}

// failAllWaiters is called when the session ends. The machine reports the loss of each
// grant separately. s.mu is held.
func (s *session) failAllWaiters(cause watchdog.Cause) {
	s.c.retire(s)
	for _, w := range s.mu.waiters {
		if w == nil {
			continue
		}
		id := w.id
		if w.err != nil || w.h != nil { // given up or abandoned before
			s.settled(id)
			continue
		}
		if cause == watchdog.Closed {
			s.failWaiter(id, ErrLockerClosed, ErrLockerClosed)
			continue
		}
		w.restartable = !s.confirmed(w)
		w.unreachable = cause == watchdog.Unreachable
		err := s.lossError(cause)
		if driver.KindOf(w.lastErr) == driver.SessionLost {
			err = w.lastErr
		}
		s.failWaiter(id, ErrSessionLost, &waitLost{cause: cause, err: err})
	}
}

// confirmed reports whether w is known to have waited in this session: the service queued
// it, or still knew the session at a keepalive that was sent after the request began. A
// try never waits. s.mu is held.
func (s *session) confirmed(w *waiter) bool {
	return !w.try && (w.queued.Load() || s.mu.machine.Good() > w.begun)
}
