//go:build integration && linux

package conformance

import (
	"bytes"
	"slices"
	"time"
)

// revokeWaitsForHolder: the lock is freed when the block ends, and not before. The
// session's other grant is not affected.
func revokeWaitsForHolder(s *stage) {
	a := s.start(longTTL)
	other := a.anchor()
	g := a.hold(command{})
	next := s.rivalQueues()
	revoked := time.Now()
	s.revoke(false)
	g.lost("revoked")
	a.hold(command{Lock: s.lock + "/later"}).release() // a release on loss would have arrived by now
	if !slices.Contains(s.holders(s.lock), a.label) && time.Since(revoked) < longTTL {
		s.Error("the lock was released while the block still ran")
	}
	g.releaseLost()
	next.granted().release()
	if a.proxy != nil && len(a.proxy.seen("Release")) < 2 {
		s.Error("the client left the revoked grant to time out")
	}
	other.valid()
	other.release()
}

// revokedWorkHasFailed: a block that ends normally after a loss is not reported as a
// success, so with retry-failed it does not use up the period.
func revokedWorkHasFailed(s *stage) {
	a := s.start(longTTL)
	once := command{OncePerMs: hourMs, RetryFailed: true}
	g := a.hold(once)
	s.revoke(false)
	g.lost("revoked")
	g.releaseLost()
	s.awaitFree()
	once.WaitMs = new(0)
	a.hold(once).release()
}

// revokeOfDeafHolder: a block that ignores the loss keeps others out for one TTL.
func revokeOfDeafHolder(s *stage) {
	a := s.start(longTTL)
	g := a.hold(command{})
	next := s.rivalQueues()
	revoked := time.Now()
	s.revoke(false)
	g.lost("revoked")
	next.granted()
	if after := time.Since(revoked); after < longTTL*9/10 {
		s.Errorf("the lock was freed after %v, while the block still ran", after)
	}
	g.releaseLost()
	next.release()
}

// revokeAtOnce: the old holder is told, and its release leaves the new holder alone.
func revokeAtOnce(s *stage) {
	a := s.start(longTTL)
	g := a.hold(command{})
	next := a.queue(command{})
	s.revoke(true)
	next.granted()
	g.lost("revoked")
	g.releaseLost()
	next.valid()
	next.release()
}

// revokeOvertakesGrant: a keepalive reports the revocation of a grant whose own response
// is still under way. The client must not present that grant as valid.
func revokeOvertakesGrant(s *stage) {
	a := s.start(longTTL)
	anchor := a.anchor()
	grant, later := newBarrier(), newBarrier()
	a.proxy.on("Acquire", grant.holdResponse)
	r := a.begin(command{})
	s.await("the grant", grant.reached)
	revoked := s.get(s.lock).Holders[0].Token
	a.proxy.on("KeepAlive", func(c *call, n int) *response {
		told := slices.ContainsFunc(a.proxy.seen("KeepAlive"), func(earlier call) bool {
			return earlier.delivered.ok() && bytes.Contains(earlier.delivered.body, []byte(`"revoked"`))
		})
		if told {
			return later.holdRequest(c, n) // it would repeat the revocation
		}
		return c.forward()
	})
	s.revoke(false)
	s.await("the keepalive after the revocation", later.reached)
	grant.open()
	switch e := r.outcome(); {
	case e.Event == "failed":
		s.wantError(e, "LockLost")
	case r.token() == revoked:
		r.invalid("revoked")
		r.releaseLost()
	default: // the client asked again
		r.valid()
		r.release()
	}
	later.open()
	s.awaitFree()
	anchor.release()
}

// maxHold: the grant is lost when its maximum hold ends.
func maxHold(s *stage) {
	a := s.start(longTTL)
	began := time.Now()
	g := a.hold(command{MaxHoldMs: 10_000})
	g.lost("max-hold")
	if held := time.Since(began); held < 5*time.Second {
		s.Errorf("lost after %v", held)
	}
	g.releaseLost()
}

// readersOfOneClient: two readers have one token. The one that stays must still learn of its revocation.
func readersOfOneClient(s *stage) {
	a := s.start(longTTL)
	first := a.hold(command{Shared: true})
	second := a.hold(command{Shared: true, MaxHoldMs: 5000})
	first.release()
	second.lost("max-hold")
	second.releaseLost()
}

// expelledHolder: an operator ends the session. The client reports it and opens another.
func expelledHolder(s *stage) {
	a := s.start(longTTL)
	g := a.hold(command{})
	check(s, s.rival.ExpelSession(s.ctx, s.get(s.lock).Holders[0].SessionID, "test"))
	g.lost("session-ended")
	again := a.hold(command{})
	g.releaseLost()
	again.valid()
	again.release()
}
