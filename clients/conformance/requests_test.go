//go:build integration && linux

package conformance

import (
	"slices"
	"sync/atomic"
	"time"
)

// loseFirstReply returns a rule that breaks the connection instead of delivering the
// first successful response, and the flag that it then sets.
func loseFirstReply() (rule, *atomic.Bool) {
	var lost atomic.Bool
	return func(c *call, _ int) *response {
		res := c.forward()
		if res.ok() && lost.CompareAndSwap(false, true) {
			return nil
		}
		return res
	}, &lost
}

// lostReplies: the first reply to each kind of call is lost, and nothing happens twice.
func lostReplies(s *stage) {
	a := s.start(longTTL)
	lost := map[string]*atomic.Bool{}
	for _, method := range []string{"OpenSession", "KeepAlive", "Acquire", "Cancel", "Release", "EndSession"} {
		var r rule
		r, lost[method] = loseFirstReply()
		a.proxy.on(method, r)
	}
	g := a.hold(command{})
	if opens := a.proxy.seen("OpenSession"); len(opens) < 2 || opens[0].fields.Secret != opens[1].fields.Secret {
		s.Error("the client did not send its OpenSession again")
	}
	if queue := s.waiters(s.lock); len(queue) > 0 {
		s.Errorf("the retries left %q in the queue", queue)
	}
	second := a.queue(command{Abandonable: true})
	second.abandon()
	second.fails("Abandoned")
	a.proxy.awaitRenewal()
	g.valid()
	g.release()
	s.awaitFree()
	for method, flag := range lost {
		s.until("a reply to "+method, flag.Load)
	}
}

// transientAcquireFailures: an acquire takes effect, but each kind of transient failure
// replaces its response. The client must end up with that first grant.
func transientAcquireFailures(s *stage) {
	a := s.start(longTTL)
	anchor := a.anchor()
	for _, failure := range transientFailures {
		a.proxy.on("Acquire", func(c *call, n int) *response {
			if res := c.forward(); n > 1 {
				return res
			}
			return failure
		})
		g := a.hold(command{WaitMs: new(0)})
		g.valid()
		g.release()
	}
	anchor.release()
}

// endedGrant: a grant ends before its response arrives, so the retry says "ended".
func endedGrant(s *stage) {
	a := s.start(longTTL)
	anchor := a.anchor()
	b := newBarrier()
	a.proxy.on("Acquire", func(c *call, n int) *response {
		select {
		case <-b.opened:
			return c.forward()
		default:
			b.holdResponse(c, n)
			return nil
		}
	})
	r := a.begin(command{})
	s.await("the grant", b.reached)
	ended := s.get(s.lock).Holders[0].Token
	s.revoke(true)
	b.open()
	if r.granted().token().Number <= ended.Number {
		s.Errorf("the client returned %v, although %v had ended", r.token(), ended)
	}
	r.valid()
	r.release()
	anchor.release()
}

// laneWaitsForCancel: an abandoned wait is granted while its Cancel is delayed. If a new
// request took the lane meanwhile, the Cancel would free nothing.
func laneWaitsForCancel(s *stage) {
	a := s.start(longTTL)
	anchor := a.anchor()
	holder := s.rivalHolds()
	b := newBarrier()
	a.proxy.on("Cancel", b.holdRequest)
	r := a.queue(command{Abandonable: true})
	r.abandon()
	s.await("the Cancel", b.reached)
	holder.release()
	s.until("the abandoned wait to be granted", func() bool { return len(s.waiters(s.lock)) == 0 })
	for range 3 {
		a.hold(command{Lock: s.lock + "/other"}).release()
	}
	b.open()
	r.fails("Abandoned")
	s.awaitFree()
	anchor.valid()
	anchor.release()
}

// cancelAtEveryStep: an acquire that is abandoned while its request or its response is
// under way leaves nothing held, even if the first reply to the cleanup is lost.
func cancelAtEveryStep(s *stage) {
	a := s.start(longTTL)
	anchor := a.anchor()
	for _, lossy := range []bool{false, true} {
		for _, step := range []string{"request lost", "request late", "response late"} {
			s.Logf("%s; lossy: %v", step, lossy)
			if lossy {
				r, _ := loseFirstReply()
				a.proxy.on("Cancel", r)
			}
			b, arrived := newBarrier(), newBarrier()
			a.proxy.on("Acquire", func(c *call, n int) *response {
				if step == "response late" {
					defer arrived.open()
					return b.holdResponse(c, n)
				}
				b.reach()
				defer arrived.open()
				select {
				case <-b.opened:
				case <-a.proxy.ctx.Done():
				}
				if step == "request lost" {
					return nil
				}
				return c.send(a.proxy.ctx) // although the client may have left
			})
			r := a.begin(command{Abandonable: true})
			s.await("the request", b.reached)
			r.abandon()
			r.fails("Abandoned")
			b.open()
			s.await("the delayed call to end", arrived.opened)
			s.awaitFree()
			a.proxy.heal()
			a.hold(command{}).release()
		}
	}
	anchor.valid()
	anchor.release()
}

// failedRelease: the block ends although its release fails, and the client keeps trying.
func failedRelease(s *stage) {
	a := s.start(longTTL)
	anchor := a.anchor()
	g := a.hold(command{})
	next := s.rivalQueues()
	a.proxy.on("Release", func(*call, int) *response { return unavailable })
	g.leave()
	if holders := s.holders(s.lock); !slices.Equal(holders, []string{a.label}) {
		s.Fatalf("the holders are %q, although no release reached the server", holders)
	}
	a.proxy.heal()
	next.granted().release()
	anchor.valid()
	anchor.release()
}

// failedCancel: the withdrawal of a wait fails for longer than a TTL, while the session lives on.
func failedCancel(s *stage) {
	a := s.start(shortTTL)
	anchor := a.anchor()
	holder := s.rivalHolds()
	waiter := a.queue(command{Abandonable: true})
	a.proxy.on("Cancel", func(*call, int) *response { return unavailable })
	waiter.abandon()
	s.until("a withdrawal", func() bool { return len(a.proxy.seen("Cancel")) > 0 })
	<-time.After(shortTTL * 5 / 4)
	a.proxy.heal()
	waiter.fails("Abandoned")
	s.until("the waiter to leave", func() bool { return len(s.waiters(s.lock)) == 0 })
	holder.release()
	s.wantError(anchor.leave(), "", "LockLost") // a stall can end so short a lease
}

// oldRelease: the retry of a release arrives after the client has the lock again.
func oldRelease(s *stage) {
	a := s.start(longTTL)
	first := a.hold(command{})
	retry, answered := newBarrier(), newBarrier()
	var released atomic.Bool
	a.proxy.on("Release", func(c *call, n int) *response {
		if !released.Load() {
			released.Store(c.forward().ok())
			return nil
		}
		res := retry.holdRequest(c, n)
		if res.ok() {
			answered.open()
		}
		return res
	})
	first.send(command{Op: "release", ID: first.id})
	s.await("the second Release", retry.reached)
	second := a.hold(command{})
	retry.open()
	s.await("the answer to the second Release", answered.opened)
	first.receive(first.replies, "released")
	second.valid()
	second.release()
}

// failedWait: a wait whose connection breaks keeps its place in the queue.
func failedWait(s *stage) {
	a := s.start(longTTL)
	anchor := a.anchor()
	holder := s.rivalHolds()
	behind, resent := newBarrier(), newBarrier()
	a.proxy.on("Acquire", func(c *call, n int) *response {
		if n > 3 {
			resent.open()
			return c.forward()
		}
		go c.forward() // ends when the connection breaks
		c.wait(behind.opened)
		return nil
	})
	waiter := a.queue(command{})
	later := s.rivalQueues()
	behind.open()
	s.await("the fourth Acquire", resent.opened)
	if queue := s.waiters(s.lock); !slices.Equal(queue, []string{a.label, "rival"}) {
		s.Fatalf("the queue is %q", queue)
	}
	holder.release()
	waiter.granted().release()
	later.granted().release()
	anchor.release()
}
