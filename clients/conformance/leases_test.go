//go:build integration && linux

package conformance

import (
	"net/http"
	"slices"
	"sync/atomic"
	"time"
)

// deadlineCountsFromSend: a keepalive's response is delayed. The deadline must not be
// later than the request's arrival plus 0.9 × TTL.
func deadlineCountsFromSend(s *stage) {
	a := s.start(longTTL)
	g := a.hold(command{})
	later := newBarrier()
	var delayed atomic.Bool
	a.proxy.on("KeepAlive", func(c *call, n int) *response {
		if delayed.Load() {
			return later.holdRequest(c, n)
		}
		res := c.forward()
		delayed.Store(res.ok() && c.delay(time.Second))
		return res
	})
	s.await("the keepalive after the delayed one", later.reached)
	asked := time.Now()
	e := g.check()
	s.wantError(e, "")
	var lastAnswered time.Time
	for _, c := range a.proxy.seen("KeepAlive") {
		if c.delivered.ok() {
			lastAnswered = c.arrived
		}
	}
	const clockResolution = 50 * time.Millisecond
	deadline := asked.Add(time.Duration(e.RemainingMs * float64(time.Millisecond)))
	if late := deadline.Sub(lastAnswered.Add(longTTL * 9 / 10)); late > clockResolution {
		s.Errorf("the client's deadline is %v too late", late)
	}
	later.open()
	g.release()
}

// pauseOutlastsDeadline: the client is paused past its deadline while the test renews
// its session. Its keepalives would succeed again, but the loss is final.
func pauseOutlastsDeadline(s *stage) {
	a := s.start(shortTTL)
	g := a.hold(command{})
	a.proxy.awaitKeepalive()
	a.pause()
	keepalive := a.proxy.seen("KeepAlive")[0]
	for range 12 {
		keepalive.send(s.ctx)
		<-time.After(shortTTL / 12)
	}
	g.send(command{Op: "check", ID: g.id}) // the first thing that the adapter sees
	a.resume()
	s.wantError(g.receive(g.replies, "checked"), "LockLost")
	g.lost(missedDeadline...)
	g.staysLost()
	g.releaseLost()
}

// staysLost checks a lost grant until the server has freed its lock.
func (r *request) staysLost() {
	r.s.Helper()
	r.s.until("the lost lock to be freed", func() bool {
		r.invalid(missedDeadline...)
		return !slices.Contains(r.s.holders(r.lock), r.label)
	})
}

// lostIsNotRenewed: the server hears keepalives whose replies are lost. The client must
// stop sending them when it gives up, or nobody would ever get the lock.
func lostIsNotRenewed(s *stage) {
	a := s.start(shortTTL)
	g := a.hold(command{})
	next := s.rivalQueues()
	a.proxy.on("KeepAlive", func(c *call, n int) *response {
		c.forward()
		return swallow(c, n)
	})
	next.granted()
	g.invalid(missedDeadline...)
	g.releaseLost()
	next.release()
}

// missedDeadlineKeepsLockDelay: the block still runs after the client has given up. Ending
// the session would confirm that the work has stopped, and so skip the lock-delay.
// That holds although the session also has a lock without a delay.
func missedDeadlineKeepsLockDelay(s *stage) {
	a := s.start(shortTTL)
	g, other := a.hold(command{LockDelayMs: hourMs}), a.anchor()
	a.proxy.on("KeepAlive", func(c *call, _ int) *response {
		c.forward()
		return nil
	})
	g.lost(missedDeadline...)
	g.staysLost()
	if state := s.get(s.lock); state.ClosedCause != "lock-delay" {
		s.Errorf("the lock has no lock-delay: %+v", state)
	}
	g.releaseLost()
	other.releaseLost()
}

// lossOnTime: a holder that is cut off signals the loss by itself, and its lease is over
// before the next holder's begins. It can then acquire again.
func lossOnTime(s *stage) {
	a := s.start(shortTTL)
	g, other := a.hold(command{}), a.anchor()
	next := s.rivalQueues()
	for _, method := range []string{"OpenSession", "KeepAlive", "Release", "EndSession"} {
		a.proxy.on(method, swallow)
	}
	other.lost(missedDeadline...)
	next.granted()
	g.invalid(missedDeadline...)
	a.proxy.heal()
	next.release()
	again := a.hold(command{})
	g.releaseLost()
	other.releaseLost()
	a.proxy.awaitRenewal()
	again.valid()
	again.release()
}

// failedKeepalives: no kind of failure ends the renewal.
func failedKeepalives(s *stage) {
	a := s.start(longTTL)
	g := a.hold(command{})
	failures := append(slices.Clone(transientFailures), refusal(http.StatusForbidden, "permission_denied", "denied", "no"))
	for pair := range slices.Chunk(failures, 2) {
		a.proxy.on("KeepAlive", func(c *call, n int) *response {
			if n <= len(pair) {
				return pair[n-1]
			}
			return c.forward()
		})
		a.proxy.awaitRenewal()
		g.valid()
	}
	g.release()
}

// lostKeepaliveReplies: every other reply never arrives, for longer than one lease.
func lostKeepaliveReplies(s *stage) {
	a := s.start(longTTL)
	g := a.hold(command{})
	a.proxy.on("KeepAlive", func(c *call, n int) *response {
		if res := c.forward(); n%2 == 0 {
			return res
		}
		if n == 1 { // silently only once, since each call timeout uses up a sixth of the lease
			return swallow(c, n)
		}
		return nil
	})
	for began := time.Now(); time.Since(began) < longTTL; {
		a.proxy.awaitRenewal()
		g.valid()
	}
	g.release()
}

// lateReply: the keepalive that is under way at the deadline succeeds just after it.
func lateReply(s *stage) {
	a := s.start(shortTTL)
	g := a.hold(command{})
	b := newBarrier()
	a.proxy.on("KeepAlive", b.holdResponse)
	s.await("a keepalive", b.reached)
	g.receive(g.losses, "lost")
	b.open()
	g.staysLost()
	g.releaseLost()
}
