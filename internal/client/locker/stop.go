package locker

import (
	"context"
	"time"

	"holdfast/internal/client/watchdog"
)

// closeGrace is how long Close waits for running functions, as in the other languages.
const closeGrace = 10 * time.Second

// beginWork makes Close wait for the release of a grant whose function is about to be called. It
// fails after Close has begun, which may have looked at the grant already.
func (h *Handle) beginWork(req *Request) error {
	if req.Promises&StopsWork == 0 {
		return nil
	}
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	if h.s.c.isClosed() {
		return h.wrap(req.Op(), ErrLockerClosed, nil)
	}
	h.hasWork = true
	return nil
}

// stopWork ends the contexts of the running functions, and waits until their grants are released.
// The sessions go on renewing their leases. A function that ctx belongs to has called Close, and
// cannot return first.
func (c *Client) stopWork(ctx context.Context, sessions []*session) {
	var running []*Handle
	for _, s := range sessions {
		running = append(running, s.stopWork()...)
	}
	limit := time.NewTimer(closeGrace)
	defer limit.Stop()
	for _, h := range running {
		if c.enclosing(ctx, h.lock) == h {
			continue
		}
		select {
		case <-h.stopped:
		case <-h.s.finished: // it has no lock to keep
		case <-limit.C:
			c.loudLogger().Warn("closing frees a lock whose function has not returned", "lock", h.lock, "waited", closeGrace)
			return
		}
	}
}

// stopWork tells the session's running functions to stop, and returns their grants.
func (s *session) stopWork() (running []*Handle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.mu.handles {
		if h != nil && h.hasWork && !h.releaseCalled {
			h.stopped = make(chan struct{})
			h.lose(&watchdog.Action{Cause: watchdog.Closed}, nil)
			running = append(running, h)
		}
	}
	if len(running) > 0 { // otherwise the session ends at once
		s.cancelWaiters()
		s.flushLogs()
	}
	return running
}

// cancelWaiters fails the requests that have no result, so that none gets a lock that a stopped
// function releases, and none keeps such a function waiting. s.mu is held.
func (s *session) cancelWaiters() {
	for _, w := range s.mu.waiters {
		if w == nil || w.h != nil || w.err != nil {
			continue
		}
		w.irregular = true
		w.kind = ErrLockerClosed
		w.err = ErrLockerClosed
		w.wake()
		s.perform(s.mu.machine.Abandon(s.now(), w.id), nil)
	}
}
