//go:build integration && linux

package conformance

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

const hourMs = 3_600_000

// grantAndBusy: a try names the holder, and an error of the work releases the lock and
// reaches the caller.
func grantAndBusy(s *stage) {
	a := s.start(longTTL)
	anchor := a.anchor()
	g := a.hold(command{})
	if token := s.get(s.lock).Holders[0].Token; g.token() != token {
		s.Errorf("the client has token %v, and the server %v", g.token(), token)
	}
	if left := g.check().RemainingMs; left <= 0 || left > 0.9*float64(longTTL.Milliseconds()) {
		s.Errorf("%v ms remain, want at most 90%% of the TTL", left)
	}
	a.begin(command{WaitMs: new(0)}).fails("HeldByYou", "Busy")
	next := s.rivalQueues()
	s.wantError(g.call(command{Op: "release", Fail: true}, "released"), "WorkFailed")
	next.granted()
	if e := a.begin(command{WaitMs: new(0)}).fails("Busy"); !strings.Contains(e.Message, "rival") {
		s.Errorf("the error does not name the holder: %s", e.Message)
	}
	next.release()
	s.awaitFree()
	a.hold(command{WaitMs: new(0)}).release()
	anchor.valid()
	anchor.release()
}

// valueAndLockDelay: both options reach the server.
func valueAndLockDelay(s *stage) {
	a := s.start(longTTL)
	g := a.hold(command{Value: "db7:5432 grün?>", LockDelayMs: hourMs})
	if value := string(s.get(s.lock).Value); value != "db7:5432 grün?>" {
		s.Errorf("the published value is %q", value)
	}
	s.revoke(true)
	if state := s.get(s.lock); state.ClosedCause != "lock-delay" || state.OpensIn < 50*time.Minute || state.OpensIn > time.Hour {
		s.Errorf("want a lock-delay of an hour: %+v", state)
	}
	g.lost("revoked")
	g.releaseLost()
}

// oncePer: with retry-failed, only work that succeeds uses up the period.
func oncePer(s *stage) {
	a := s.start(longTTL)
	fail := command{Op: "release", Fail: true}
	once := command{OncePerMs: hourMs, RetryFailed: true}
	s.wantError(a.hold(once).call(fail, "released"), "WorkFailed")
	a.hold(once).release()
	a.begin(once).fails("Closed")

	once = command{Lock: s.lock + "/strict", OncePerMs: hourMs}
	s.wantError(a.hold(once).call(fail, "released"), "WorkFailed")
	a.begin(once).fails("Closed")
}

// queueOrder: one client's waiters are granted in order, and the holder learns of them.
func queueOrder(s *stage) {
	a := s.start(longTTL)
	g := a.hold(command{})
	var queue []*request
	for i := range 5 {
		queue = append(queue, a.begin(command{}))
		s.until("the next waiter to queue", func() bool { return len(s.waiters(s.lock)) == i+1 })
	}
	s.until("the holder to learn of the waiters", func() bool { return g.check().Contended })
	for i, next := range queue {
		g.release()
		if next.granted().token().Number <= g.token().Number {
			s.Errorf("token %v follows %v", next.token(), g.token())
		}
		for _, later := range queue[i+1:] {
			later.pending()
		}
		g = next
	}
	g.release()
}

// endedWaiter: a waiter whose session expired during a pause is passed over. The Python
// and Node.js clients then queue again, and the Go client reports the loss.
func endedWaiter(s *stage) {
	a := s.start(shortTTL)
	first := s.rivalHolds()
	a.anchor().release() // opens the session
	waiter := a.queue(command{})
	if !s.language.json {
		// Until it knows of its place in the queue, the Go client also queues again.
		a.receive(waiter.queued, "queued")
	}
	a.pause()
	second := s.rivalQueues()
	s.until("the paused waiter to leave the queue", func() bool { return !slices.Contains(s.waiters(s.lock), a.label) })
	first.release()
	second.granted()
	a.resume()
	if !s.language.json {
		waiter.fails("SessionLost")
		second.release()
		return
	}
	s.until("the waiter to queue again", func() bool {
		waiter.pending()
		return slices.Contains(s.waiters(s.lock), a.label)
	})
	second.release()
	waiter.granted().valid()
	waiter.release()
}

// nothingOutlivesRelease: acquires that are abandoned at random moments leave nothing
// held, and an idle client ends its session.
func nothingOutlivesRelease(s *stage) {
	a := s.start(longTTL)
	anchor := a.anchor()
	began := time.Now()
	a.hold(command{}).release()
	roundTrip := min(time.Since(began), 50*time.Millisecond)
	for range 25 {
		r := a.begin(command{Abandonable: true})
		<-time.After(rand.N(roundTrip))
		r.abandon()
		if e := r.outcome(); e.Event == "granted" {
			s.wantError(r.leave(), "", "Abandoned")
		} else {
			s.wantError(e, "Abandoned")
		}
		s.rivalHolds().release()
	}
	anchor.release()
	s.until("the idle session to end", func() bool { return len(s.sessions(a.label)) == 0 })
	a.hold(command{}).release()
}

// releaseFollowsWork: an interruption after the grant does not release the lock while
// the block still runs.
func releaseFollowsWork(s *stage) {
	a := s.start(longTTL)
	g := a.hold(command{Abandonable: true})
	g.abandon()
	next := s.rivalQueues()
	s.until("the next keepalive", func() bool { return g.check().Contended })
	g.valid()
	s.wantError(g.leave(), "", "Abandoned")
	next.granted().release()
}

// shortTimeouts: waits that time out leave the queue, also over broken connections.
func shortTimeouts(s *stage) {
	a := s.start(longTTL)
	anchor := a.anchor()
	holder := s.rivalHolds()
	// A dropped frame breaks its connection. Unless the drops end, a client that resends four
	// frames together gets none through, and its budget for connections (S12) slows its tries.
	var drops atomic.Int64
	drops.Store(math.MaxInt64)
	if a.proxy != nil {
		flaky := func(c *call, n int) *response {
			if n%4 == 0 && drops.Add(-1) >= 0 {
				return nil
			}
			return c.forward()
		}
		a.proxy.on("Acquire", flaky)
		a.proxy.on("Cancel", flaky)
	}
	// A client may answer the shortest waits with a try. The longest certainly queue.
	for _, most := range []int{10, 50, 200, 2000} {
		var waits []*request
		for range 6 {
			waits = append(waits, a.begin(command{WaitMs: new(most/2 + rand.N(most/2))}))
		}
		for _, r := range waits {
			r.fails("Busy", "Unavailable")
		}
	}
	drops.Store(3)
	s.until("the queue to be empty", func() bool { return len(s.waiters(s.lock)) == 0 })
	holder.release()
	s.awaitFree()
	anchor.valid()
	anchor.release()
}
