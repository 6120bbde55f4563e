package locker

import (
	"cmp"
	"context"
	"slices"
	"time"

	"holdfast/internal/client/watchdog"
)

// closeGrace is how long Close waits for running functions, as in the other languages.
const closeGrace = 10 * time.Second

// beginWork makes Close keep a grant whose work is about to start. It fails after Close has begun,
// which may have looked at the grant already.
func (h *Handle) beginWork(req *Request) error {
	runs := req.work()
	if runs == noWork {
		return nil
	}
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	if h.s.c.isClosed() {
		return h.wrap(req.Op(), ErrLockerClosed, nil)
	}
	h.runs = runs
	return nil
}

// stopWork ends the contexts of all running work, and waits for the grace until the functions have
// released their grants. It returns the grants that are still in use. The sessions go on renewing their
// leases. A function that ctx belongs to has called Close, and cannot return first.
func (c *Client) stopWork(ctx context.Context, sessions []*session) (running []*Handle) {
	var told, awaited []*Handle
	for _, s := range sessions {
		all, ofFunctions := s.stopWork(ctx)
		told = append(told, all...)
		awaited = append(awaited, ofFunctions...)
	}
	grace, cancel := context.WithTimeout(context.Background(), closeGrace)
	defer cancel()
	for _, h := range awaited {
		if c.enclosing(ctx, h.lock) != h {
			h.awaitStop(grace.Done())
		}
	}
	return slices.DeleteFunc(told, func(h *Handle) bool { return !h.needsSession() })
}

// awaitStop waits until [Handle.needsSession] is false, or limit is closed.
func (h *Handle) awaitStop(limit <-chan struct{}) {
	select {
	case <-h.stopped:
		h.awaitFailureRecorded(limit)
	case <-h.s.finished:
	case <-limit:
	}
}

// awaitFailureRecorded waits a bounded time for the release of a job that has stopped. The end of
// its session could overtake that release, and the run would then count as lost.
func (h *Handle) awaitFailureRecorded(limit <-chan struct{}) {
	select {
	case <-limit: // the waits of many jobs must not add up in an outage
		return
	default:
	}
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	if h.hasOutcome && !h.released && !h.s.mu.machine.Finished() {
		h.awaitAnswer()
	}
}

// needsSession reports whether work that was told to stop still has a lock to keep.
func (h *Handle) needsSession() bool {
	select {
	case <-h.stopped:
	case <-h.s.finished:
	default:
		return true
	}
	return false
}

// freeGrantsWithoutWork does to the grants that have no work what the end of the session would
// do, and waits a bounded time for the service.
func (s *session) freeGrantsWithoutWork(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cancelWaiters()
	var freed []*Handle
	for _, h := range slices.Clone(s.mu.handles) {
		if h == nil || (h.stopped != nil && !h.releaseCalled) {
			continue
		}
		if !h.releaseCalled {
			h.lose(&watchdog.Action{Cause: watchdog.Closed}, nil)
		}
		h.requestRelease(ctx, true)
		freed = append(freed, h)
	}
	s.flushLogs()
	for _, h := range freed { // all releases are under way, so these waits overlap
		if !h.released && !s.mu.machine.Finished() && !h.awaitAnswer() {
			return h.wrap("close", ErrReleasePending, cmp.Or(h.releaseErr, errNoAnswer))
		}
	}
	return nil
}

// stopWork tells the session's running work to stop. It returns its grants, and those that have a function.
func (s *session) stopWork(ctx context.Context) (running, ofFunctions []*Handle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.mu.handles {
		if h == nil || !h.isKeptBy(ctx) {
			continue
		}
		h.stopped = make(chan struct{})
		h.lose(&watchdog.Action{Cause: watchdog.Closed}, nil)
		running = append(running, h)
		if h.runs == functionsWork {
			ofFunctions = append(ofFunctions, h)
		}
	}
	if len(running) > 0 { // otherwise the session ends at once
		s.cancelWaiters()
		s.flushLogs()
	}
	return running, ofFunctions
}

// cancelWaiters fails the requests that have no result, and any later ones, so that none gets a lock
// that stopped work releases, and none keeps such work waiting. s.mu is held.
func (s *session) cancelWaiters() {
	s.mu.refusesRequests = true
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
