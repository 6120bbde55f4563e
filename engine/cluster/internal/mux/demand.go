package mux

import (
	"math/rand/v2"
	"time"
)

const (
	// longTTL is the shortest lease that leaves time to wait for a busy service.
	longTTL = 10 * time.Second
	// Without a call, the delay is random between these two.
	minIdleDelay = 5 * time.Second
	maxIdleDelay = 8 * time.Second
)

// awaitDemand delays the reconnect of a client that only holds leases until its next call,
// which is usually a keepalive (C7). A leader's clients all lose their streams at once. This
// spreads their return over some seconds, with waiting callers and the oldest leases first.
func (m *Mux) awaitDemand() {
	m.mu.Lock()
	idle := m.mu.minTTL >= longTTL && !m.hasCall(func(*call) bool { return true })
	m.mu.Unlock()
	if !idle {
		return
	}
	select {
	case <-m.demand:
	case <-m.ctx.Done():
	case <-time.After(minIdleDelay + rand.N(maxIdleDelay-minIdleDelay)):
	}
}

// patience implements [dial.Config.Patience]. When all members have restarted, a busy one is
// much more likely than a frozen one, and each further hello takes time from other clients.
func (m *Mux) patience() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.current != nil || m.awaiting.Load() > 0 || !m.onlyRenews() {
		return 0
	}
	left := m.mu.minTTL
	for _, s := range m.mu.sessions {
		if time.Since(s.renewed) > s.ttl {
			return 0 // it is too late to hurry
		}
		// The last quarter is reserved for the other members, in case this one cannot serve.
		left = min(left, s.workTime*3/4-time.Since(s.renewed))
	}
	return left
}

// onlyRenews reports whether all leases are long, and all calls keepalives. It requires Mux.mu.
func (m *Mux) onlyRenews() bool {
	return m.mu.minTTL >= longTTL && !m.hasCall(func(c *call) bool { return c.kind != callKeepalive })
}

// hasCall reports whether any unsettled call matches. It requires Mux.mu.
func (m *Mux) hasCall(matches func(*call) bool) bool {
	for c := range m.mu.opens.All() {
		if matches(c) {
			return true
		}
	}
	for _, s := range m.mu.sessions {
		for c := range s.calls.All() {
			if matches(c) {
				return true
			}
		}
	}
	return false
}

// demandStream ends the delay. It requires Mux.mu.
func (m *Mux) demandStream() {
	select {
	case m.demand <- struct{}{}:
	default:
	}
}
