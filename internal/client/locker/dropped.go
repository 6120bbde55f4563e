package locker

import (
	"fmt"
	"os"
	"runtime"
	"time"

	"holdfast/internal/client/watchdog"
)

// Registering a cleanup with the runtime is a large part of the cost of a short grant. So
// a busy session registers those of its first grants after each tick at once, and the
// others only if they are still held at the next tick or after maxUnwatched later ones.
const (
	watchedAtOnce = 16
	maxUnwatched  = 256
)

// watch has the grant reported if c is garbage collected.
func (h *Handle) watch(c *LeaseContext) {
	s := h.s
	s.mu.Lock()
	defer s.mu.Unlock()
	h.unwatchedContext = c
	if s.mu.watched < watchedAtOnce {
		s.mu.watched++
		h.addCleanup()
	} else if s.mu.unwatched.Add(&h.unwatchedLink, h); s.mu.unwatched.Len() > maxUnwatched {
		s.mu.unwatched.First().addCleanup()
	}
}

// watchAll is called at each tick. s.mu is held.
func (s *session) watchAll() {
	s.mu.watched = 0
	for h := range s.mu.unwatched.All() {
		h.addCleanup()
	}
}

// addCleanup is called with s.mu held.
func (h *Handle) addCleanup() {
	c := h.unwatchedContext
	h.unwatch()
	h.cleanup = runtime.AddCleanup(c, (*Handle).markDropped, h)
}

// unwatch is called with s.mu held.
func (h *Handle) unwatch() {
	h.s.mu.unwatched.Remove(&h.unwatchedLink)
	h.unwatchedContext = nil
	h.cleanup.Stop()
}

// markDropped is called by the runtime when the grant's context is unreachable.
func (h *Handle) markDropped() {
	h.dropped.Store(true)
	h.s.hasDropped.Store(true) // set last, because tick reads it first
}

// reviewDropped deals with the grants that were garbage collected. One that is held stays held until
// Close, because the program may still be working under it. s.mu is held.
func (s *session) reviewDropped() {
	lock, held := "", 0
	for _, h := range s.mu.handles {
		switch {
		case h == nil || !h.dropped.Swap(false) || h.releaseCalled || h.released:
		case h.stopped != nil && h.lockDelay == 0:
			h.requestRelease(h.values, true)
		case h.stopped != nil: // nobody has confirmed that its work has stopped
			time.AfterFunc(h.lockDelay, h.releaseDropped)
		case h.loss == nil:
			h.runs = noWork
			lock = h.lock
			held++
			s.warn("grant dropped without a release", "lock", h.lock, "grant", h.id)
		case h.lockDelay == 0:
			h.releaseCalled = true
			s.perform(s.mu.machine.Release(s.now(), h.id, true), nil)
		default:
			h.runs = noWork
			s.perform(s.mu.machine.Fail(s.now(), h.id, watchdog.Dropped, h.lockDelay), nil)
		}
	}
	if held > 0 {
		go warnOfDropped(lock, held) // a blocked standard error must not stop the session
	}
}

// releaseDropped frees a grant that was garbage collected after Close.
func (h *Handle) releaseDropped() {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	if !h.releaseCalled && !h.released && h.needsSession() {
		h.requestRelease(h.values, true)
	}
}

// warnOfDropped does not use the logger, because by default a program has none.
func warnOfDropped(lock string, count int) {
	others := ""
	if count > 1 {
		others = fmt.Sprintf(" (and %d more)", count-1)
	}
	fmt.Fprintf(os.Stderr, "holdfast: lock %q%s stays held until its locker is closed: its grant was garbage collected without a release; release the grant, or acquire with holdfast.UntilClose()\n", lock, others)
}
