package mux

import (
	"holdfast/driver"
	"holdfast/engine/cluster/internal/dial"
)

// NewBackoff returns a backoff that follows the shortest TTL of the sessions.
func (m *Mux) NewBackoff() *dial.Backoff { return &dial.Backoff{MinTTL: m.minTTL} }

// Unavailable leaves st after a call on its connection found that the server is gone or
// cannot serve.
func (m *Mux) Unavailable(st *Stream, e *driver.Error) {
	leader := leaderOf(e)
	if leader != "" && leader == st.Conn.Unreached {
		// The follower forwards the sessions, but not this call. Their leases depend on
		// the stream, so it is left only once the leader can be reached.
		select {
		case st.needDirect <- struct{}{}:
		default:
		}
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leaveRefused(st, e, leader)
}
