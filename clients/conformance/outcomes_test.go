//go:build integration && linux

package conformance

import (
	"strings"
	"time"
)

// busyApplication: the application occupies its thread pools for longer than a lease, while
// every keepalive needs a new connection to a host name.
func busyApplication(s *stage) {
	p := newProxy(s, "localhost")
	a := s.startWith(shortTTL, p, "HOLDFAST_SERVER="+strings.Join(p.addrs, ","))
	g := a.hold(command{})
	p.on("KeepAlive", func(c *call, _ int) *response {
		res := c.forward()
		if res != nil {
			res.header.Set("Connection", "close")
		}
		return res
	})
	busy := shortTTL * 5 / 4
	a.receive(a.begin(command{Op: "hog", WaitMs: new(int(busy.Milliseconds()))}).replies, "hogged")
	for began := time.Now(); time.Since(began) < busy; {
		p.awaitRenewal()
	}
	g.valid()
	g.release()
}

// unconfirmedWait: a wait runs out although the service never said that the lock is held.
// Calling that busy would let every host skip a job.
func unconfirmedWait(s *stage) {
	a := s.start(longTTL)
	anchor := a.anchor()
	for _, failure := range []rule{swallow, func(*call, int) *response { return unavailable }} {
		a.proxy.on("Acquire", failure)
		a.begin(command{WaitMs: new(500)}).fails("Unavailable")
		a.proxy.heal()
		a.hold(command{}).release()
	}
	anchor.release()
}

// unseenGrant: the caller gives up before the response with its grant arrives. The period or
// key is then still there for the next attempt.
func unseenGrant(s *stage) {
	a := s.start(longTTL)
	anchor := a.anchor()
	for _, once := range []command{{OncePerMs: hourMs}, {Lock: s.lock + "/key", OnceFor: "monday"}} {
		b := newBarrier()
		a.proxy.on("Acquire", b.holdResponse)
		once.Abandonable = true
		r := a.begin(once)
		s.await("the grant", b.reached)
		r.abandon()
		r.fails("Abandoned")
		s.until("the grant to be cancelled", func() bool { return len(s.holders(r.lock)) == 0 })
		a.proxy.heal()
		b.open()
		a.hold(once).release()
	}
	anchor.release()
}

// releaseFindsTheLoss: another holder came and went between two keepalives. Only the answer
// to the release shows it.
func releaseFindsTheLoss(s *stage) {
	a := s.start(time.Hour)
	g := a.hold(command{})
	b := newBarrier()
	a.proxy.on("KeepAlive", b.holdRequest)
	s.revoke(true)
	s.rivalHolds().release()
	g.releaseLost()
	b.open()
}

// lossOfAHandle: the loss of a grant without a block is logged or signalled.
func lossOfAHandle(s *stage) {
	a := s.start(longTTL)
	g := a.hold(command{Handle: true})
	s.revoke(true)
	s.until("the loss to be reported", func() bool { return len(g.losses) > 0 || strings.Contains(a.stderr.String(), s.lock) })
	g.releaseLost()
}

// droppedGrant: a handle that is collected without a release is reported. The work may still
// run, so nobody gets the lock before its lock-delay has passed.
func droppedGrant(s *stage) {
	a := s.start(shortTTL)
	anchor := a.anchor()
	g := a.hold(command{Handle: true, LockDelayMs: hourMs})
	g.call(command{Op: "drop"}, "dropped")
	a.awaitLog()
	for began := time.Now(); time.Since(began) < shortTTL*5/4; {
		a.proxy.awaitRenewal()
		if state := s.get(s.lock); len(state.Holders) == 0 && state.ClosedCause != "lock-delay" {
			s.Fatalf("the lock was freed without its lock-delay: %+v", state)
		}
	}
	anchor.release()
	if len(s.holders(s.lock)) > 0 {
		s.revoke(true)
	}
	a.leavesSession = true // ending it could skip the delay
}

// closeWaitsForBlocks: a running block keeps its grant while the client closes, unless it
// waits for a loss. Its lock is freed only when it has ended. A waiter gives up, and a
// primary's term ends.
func closeWaitsForBlocks(s *stage) {
	a := s.startWith(longTTL, nil, "HOLDFAST_SERVER="+s.route(), longGrace)
	g, idle := a.hold(command{}), a.anchor()
	primary := a.begin(command{Op: "campaign", Lock: s.lock + "/election"}).granted()
	waiter := a.queue(command{})
	next := s.rivalQueues()
	closing := a.beginShutdown()
	a.receive(waiter.replies, "failed")
	a.receive(primary.replies, "released")
	s.wantError(idle.call(command{Op: "await"}, "awaited"), "LockLost")
	if len(s.holders(idle.lock)) == 0 {
		s.Error("the lock was freed while the block still ran")
	}
	idle.releaseLost()
	g.valid()
	closing.pending()
	g.release()
	a.receive(closing.replies, "closed")
	next.granted().release()
}

// closeIsBounded: a block that never ends does not keep the client from closing.
func closeIsBounded(s *stage) {
	a := s.startWith(longTTL, nil, "HOLDFAST_SERVER="+s.route(), "HOLDFAST_TEST_GRACE_MS=2000")
	g := a.hold(command{})
	began := time.Now()
	closing := a.begin(command{Op: "shutdown"})
	g.lost("closed")
	if took := time.Since(began); took < 1900*time.Millisecond {
		s.Errorf("the loss was reported after %v, before the end of the grace", took)
	}
	a.receive(closing.replies, "closed")
	s.wantError(g.leave(), "", "LockLost")
	s.awaitFree()
}
