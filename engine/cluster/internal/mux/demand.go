package mux

import (
	"math/rand/v2"
	"time"

	"holdfast/engine/cluster/internal/dial"
)

// Without a call, the delay is random between these two.
const (
	minIdleDelay = 5 * time.Second
	maxIdleDelay = 8 * time.Second
)

// awaitDemand delays the reconnect of a client that only holds leases until its next call,
// which is usually a keepalive (C7).
func (m *Mux) awaitDemand() {
	m.mu.Lock()
	idle := budgetFor(m.situation(nil)).awaitsDemand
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

// patience implements [dial.Config.Patience].
func (m *Mux) patience() dial.Patience {
	m.mu.Lock()
	defer m.mu.Unlock()
	return budgetFor(m.situation(m.mu.current)).patience
}

// demandStream ends the delay. It requires Mux.mu.
func (m *Mux) demandStream() {
	select {
	case m.demand <- struct{}{}:
	default:
	}
}
