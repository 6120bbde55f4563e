package mux

import (
	"errors"
	"time"

	"holdfast/engine/cluster/internal/dial"
)

// history remembers the failures of the two optional paths: the upgraded connection,
// and the direct connection to a leader that a follower can also reach. A path that
// fails again and again is tried less often. Only the connect loop uses it.
type history struct {
	upgrade, direct failures
	upgradeAfter    time.Time
}

// failures counts the consecutive failures of a path.
type failures int

// provenAfter is how long a path must work for its failures to be forgotten.
const provenAfter = 2 * time.Minute

func (f *failures) record(usedSince time.Time, failed bool) {
	if time.Since(usedSince) > provenAfter {
		*f = 0
	}
	if failed {
		*f++
	}
}

// pause doubles base for each failure after the first, up to four times.
func (f failures) pause(base time.Duration) time.Duration { return base << min(max(f-1, 0), 4) }

// apply prepares a stream that has not started.
func (h *history) apply(st *Stream) {
	st.upgrade.notBefore = h.upgradeAfter
	st.directInterval = h.direct.pause(st.mux.directInterval)
}

// record takes note of a stream that was left.
func (h *history) record(st *Stream, why error) {
	if !st.Conn.Forwarded() {
		h.direct.record(st.began, errors.Is(why, dial.ErrSilent))
	}
	if !st.Upgraded() {
		return
	}
	failed := st.upgrade.failed(why)
	h.upgrade.record(st.upgrade.since, failed)
	if failed {
		h.upgradeAfter = time.Now().Add(h.upgrade.pause(upgradePause))
	}
}
