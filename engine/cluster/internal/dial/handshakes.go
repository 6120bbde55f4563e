package dial

import (
	"context"
	"slices"
	"time"
)

const (
	// handshakeTimeout is as long as a server keeps a handshake in its queue.
	handshakeTimeout = time.Minute
	// maxUnhurriedTurn limits how long an unhurried client awaits one handshake alone.
	maxUnhurriedTurn = 4 * time.Second
	// unhurriedKeptTurn is how long it awaits the first kept connection alone.
	unhurriedKeptTurn = time.Second
)

// awaitServer notes that the attempt now waits for its server. It requires pool.mu.
func (a *attempt) awaitServer() {
	a.accepted = true
	a.expiry.Reset(handshakeTimeout)
}

// awaitsServer reports whether the route's newest attempt has a TLS connection, new or kept,
// on which no answer has come.
func (s *slot) awaitsServer() bool { return len(s.pending) > 0 && s.newest().accepted }

// handshaking reports whether the route's newest attempt is an unanswered TLS handshake.
func (s *slot) handshaking() bool { return s.awaitsServer() && s.newest().kept == nil }

// handshakeWithin reports whether an unanswered handshake is younger than d. If endpoint is
// not empty, only its handshakes count.
func (p *pool) handshakeWithin(d time.Duration, endpoint string) (found bool) {
	p.each(func(r route, s *slot) {
		found = found || (endpoint == "" || r.endpoint == endpoint) && s.handshaking() && time.Since(s.newest().began) < d
	})
	return found
}

// awaitAnswer replaces further rounds of a search while every endpoint has accepted a TLS
// connection and not answered. It returns when an attempt ends, or after limit.
func (p *pool) awaitAnswer(ctx context.Context, endpoints []string, limit time.Duration) {
	select {
	case <-p.settled:
	default:
	}
	awaited := map[string]bool{}
	p.each(func(r route, s *slot) { awaited[r.endpoint] = awaited[r.endpoint] || s.awaitsServer() })
	if slices.ContainsFunc(endpoints, func(e string) bool { return !awaited[e] }) {
		return
	}
	select {
	case <-p.settled:
	case <-ctx.Done():
	case <-time.After(limit):
	}
}

// awaitsHandshake reports whether the client should open no further connection yet. One that
// only renews long leases can give a busy server time, unless a silent one has already cost
// it part of a lease.
func (s *Search) awaitsHandshake() bool {
	turn := min(s.backoff.MinTTL()/3, maxUnhurriedTurn)
	return len(s.silent) == 0 && s.dialer.pool.handshakeWithin(turn, "") && s.dialer.Unhurried()
}

// judgeHandshake decides, after a search that took so long, whether handshakes are scarce. A
// client with a lease to keep concludes that sooner.
func (s *Search) judgeHandshake(c *Conn, took time.Duration) {
	slowerThan := func(limit time.Duration) bool {
		return c.fresh && took > limit && (c.latency > limit || s.dialer.pool.handshakeWithin(handshakeTimeout, "")) && s.dialer.TLS() != nil
	}
	scarce := slowerThan(maxTurn)
	if scarce {
		s.spareUntil = time.Now().Add(min(3*took, 2*handshakeTimeout))
	}
	s.spares = c.status.GetLeaderId() != 0 && (scarce || s.backoff.MinTTL() > 0 && slowerThan(slowHandshake))
}

// needsForwarding reports whether the client should ask its server to forward to the leader at
// addr, because another handshake would cost more.
func (s *Search) needsForwarding(addr string) bool {
	return s.spares && CheckEndpoint(addr) == nil && !s.dialer.pool.connected(addr)
}
