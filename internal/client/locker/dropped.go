package locker

import (
	"fmt"
	"os"
	"runtime"

	"holdfast/internal/client/watchdog"
)

// Registering a cleanup with the runtime is a large part of the cost of a short grant. So
// a busy session registers those of its first grants after each tick at once, and the
// others only if they are still held at the next tick or after maxUnwatched later ones.
const (
	watchedAtOnce = 16
	maxUnwatched  = 256
)

// watch has the grant abandoned if c is garbage collected.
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

// abandonDropped gives up the grants that were garbage collected. s.mu is held.
func (s *session) abandonDropped() {
	lock, held := "", 0
	for _, h := range s.mu.handles {
		switch {
		case h == nil || !h.dropped.Swap(false) || h.releaseCalled || h.released:
		case h.loss != nil && h.lockDelay == 0:
			h.releaseCalled = true
			s.perform(s.mu.machine.Release(s.now(), h.id, true), nil)
		default:
			if h.loss == nil {
				lock, held = h.lock, held+1
				s.warn("grant dropped without a release", "lock", h.lock, "grant", h.id)
			}
			s.perform(s.mu.machine.Fail(s.now(), h.id, watchdog.Dropped, h.lockDelay), nil)
		}
	}
	if held > 0 {
		go warnOfDropped(lock, held) // a blocked standard error must not stop the session
	}
}

// warnOfDropped does not use the logger: the program has no grant left that could tell
// it of the loss, and by default it has no logger either.
func warnOfDropped(lock string, count int) {
	others := ""
	if count > 1 {
		others = fmt.Sprintf(" (and %d more)", count-1)
	}
	fmt.Fprintf(os.Stderr, "holdfast: lock %q%s is no longer held: its grant was garbage collected without a release; keep the grant, or acquire with holdfast.UntilClose()\n", lock, others)
}
