package locker

import (
	"fmt"
	"os"

	"holdfast/internal/client/watchdog"
)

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
		case !h.dropped.Swap(false) || h.releaseCalled || h.released:
		case h.loss != nil:
			h.releaseCalled = true
			s.perform(s.mu.machine.Release(s.now(), h.id, true), outcome{})
		default:
			lock, held = h.lock, held+1
			s.warn("grant dropped without a release", "lock", h.lock, "grant", h.id)
			s.perform(s.mu.machine.Fail(s.now(), h.id, watchdog.Dropped), outcome{})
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
