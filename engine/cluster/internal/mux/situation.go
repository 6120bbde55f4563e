package mux

import "time"

// situation describes the client to [budgetFor]. st is its stream, or nil. Both the call and the
// use of its result require Mux.mu.
func (m *Mux) situation(st *Stream) situation {
	now := time.Now()
	s := situation{minTTL: m.mu.minTTL, silences: m.mu.silences}
	s.leases = func(yield func(lease) bool) {
		for _, session := range m.mu.sessions {
			l := lease{ttl: session.ttl, workTime: session.workTime, age: now.Sub(session.renewed), ending: session.ending}
			if !yield(l) {
				return
			}
		}
	}
	for c := range m.unsettledCalls {
		s.hasCalls = true
		if c.kind != callKeepalive {
			s.callerWaits = true
			break
		}
	}
	if st == nil {
		s.callerWaits = s.callerWaits || m.awaiting.Load() > 0
		return s
	}
	s.callerWaits = s.callerWaits || st.waiting > 0
	s.stream = &streamState{
		served:           st.report.Served,
		forwarded:        st.Conn.Forwarded(),
		scarceHandshakes: st.Conn.SparesFor() > 0,
		connectLatency:   st.Conn.Latency(),
		lastWait:         st.lastWait,
		quiet:            now.Sub(st.quietSince),
	}
	return s
}

// unsettledCalls iterates over the calls of all sessions, and those that open one. It requires
// Mux.mu.
func (m *Mux) unsettledCalls(yield func(*call) bool) {
	for c := range m.mu.opens.All() {
		if !yield(c) {
			return
		}
	}
	for _, s := range m.mu.sessions {
		for c := range s.calls.All() {
			if !yield(c) {
				return
			}
		}
	}
}
