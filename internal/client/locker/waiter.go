package locker

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"holdfast/driver"
	"holdfast/internal/client/watchdog"
)

// waiter is an acquire request in one session.
type waiter struct {
	id           watchdog.Request
	lock         string
	extension    driver.Extension
	notifyQueued chan<- struct{} // may be nil
	values       context.Context // the caller's context without its cancellation
	begun        watchdog.Instant
	try          bool
	queued       atomic.Bool           // the service has reported the request as queued
	failure      atomic.Pointer[error] // of the last failed attempt since that report

	done        chan struct{} // closed with the result: either h or err is set
	settled     chan struct{} // made when abandoned; closed when nothing is held or queued
	h           *Handle
	kind        error // the sentinel for err, or nil
	err         error
	lastErr     error // of the last attempt
	restartable bool  // the session was lost before the service confirmed the request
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

func (w *waiter) settle() {
	if w.settled != nil {
		close(w.settled)
	}
}

// begin starts an acquire.
func (s *session) begin(ctx context.Context, req *Request) (*waiter, error) {
	w := &waiter{lock: req.Lock, extension: req.Extension, notifyQueued: req.Queued, values: context.WithoutCancel(ctx), try: req.Try, done: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	w.begun = now.At
	id, acts, err := s.mu.machine.Begin(now, req.Try)
	if err == nil {
		w.id = id
		s.mu.waiters[id] = w
	}
	s.perform(acts, outcome{})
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
		_ = w.h.Release(ctx, false) // continues in the background if unconfirmed
		var err error
		w.kind, err = interrupted(ctx, s.obstacle(w, true))
		return nil, err
	}
	return w.h, w.err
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
	if s.mu.waiters[w.id] == w {
		w.settled = make(chan struct{})
	}
	if w.h != nil || w.err != nil {
		return
	}
	w.err = context.Canceled // so that no result is delivered
	s.perform(s.mu.machine.Abandon(s.now(), w.id), outcome{})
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
func (s *session) grant(id watchdog.Request, g driver.Grant) {
	w := s.mu.waiters[id]
	delete(s.mu.waiters, id)
	h := newHandle(s, w, g)
	s.mu.handles[g.ID] = h
	w.h = h
	close(w.done)
	w.settle()
}

// failWaiter completes a waiter with an error. s.mu is held.
func (s *session) failWaiter(id watchdog.Request, kind, err error) {
	w := s.mu.waiters[id]
	delete(s.mu.waiters, id)
	if w != nil && w.h == nil && w.err == nil {
		w.kind, w.err = kind, err
		close(w.done)
		w.settle()
	}
}

// giveUp fails a waiter because the service has not responded for a whole TTL. The waiter
// stays registered until its request is settled. s.mu is held.
func (s *session) giveUp(id watchdog.Request) {
	w := s.mu.waiters[id]
	if w == nil || w.err != nil {
		return
	}
	w.kind, w.err = kindOf(w.lastErr), w.lastErr
	if w.kind == nil {
		w.kind = ErrUnavailable
	}
	if w.err == nil {
		w.err = errors.New("no answer")
	}
	close(w.done)
}

func (s *session) settled(id watchdog.Request) {
	if w := s.mu.waiters[id]; w != nil {
		delete(s.mu.waiters, id)
		w.settle()
	}
}

// failAllWaiters is called when the session ends. The machine reports the loss of each
// grant separately. s.mu is held.
func (s *session) failAllWaiters(cause watchdog.Cause) {
	s.c.retire(s)
	for id, w := range s.mu.waiters {
		if w.err != nil || w.h != nil { // given up or abandoned before
			s.settled(id)
			continue
		}
		if cause == watchdog.Closed {
			s.failWaiter(id, ErrLockerClosed, ErrLockerClosed)
			continue
		}
		w.restartable = !s.confirmed(w)
		err := s.lossError(cause)
		if driver.KindOf(w.lastErr) == driver.SessionLost {
			err = w.lastErr
		}
		s.failWaiter(id, ErrSessionLost, s.c.cfg.Errors.WaitLost(cause, err))
	}
}

// confirmed reports whether w is known to have waited in this session: the service queued
// it, or still knew the session at a keepalive that was sent after the request began. A
// try never waits. s.mu is held.
func (s *session) confirmed(w *waiter) bool {
	return !w.try && (w.queued.Load() || s.mu.machine.Good() > w.begun)
}
