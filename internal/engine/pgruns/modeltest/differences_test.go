//go:build integration

package modeltest

import (
	"slices"
	"time"

	"holdfast/internal/engine/pgruns"
	"holdfast/internal/state/core"
)

// This file lists the intended differences between the engine and the server, each with the code
// that bridges it. Any other difference fails the test.
//
// What only one side has:
//
//   - The engine has no lock-delay, once-per period or values, so no history asks for them.
//     An expired holder's lock passes on at once, as on a server without a lock-delay.
//   - The engine's numbers begin at a base that comes from the time.
//     Grants are compared by their requests, and [engine.noteToken] checks that tokens rise.
//
// The other differences follow, numbered.

// 1. The server answers a waiter as soon as its request is decided. In the engine, a waiter finds
// out by asking again, and its run begins only then.
//
// pollWaiters asks for the waiters until nothing changes. A grant must come with a notification,
// unless time has passed, and a waiter without a key asks only then. The last waiters ask first,
// because the server refuses those whose key is used before the first one begins its next attempt.
func (e *engine) pollWaiters(s step) map[requestID]answer {
	woken := map[requestID]answer{}
	// Several permits or readers can be granted at once, and their tokens rise in the queue's order.
	for _, r := range e.clients.calls {
		isPrompted := s.action == passTime || e.db.notified[r.id.String()]
		isAnswered := r.id == s.id && (s.action == acquire || s.action == cancel)
		if (r.shared || r.limit > 0) && r.phase == waiting && isPrompted && !isAnswered && e.reference.alive(r.id.owner) {
			if a := e.acquire(r.request); a.state != "waiting" {
				woken[r.id] = a
			}
		}
	}
	for changed := true; changed; {
		changed = false
		for _, r := range slices.Backward(e.clients.calls) {
			_, answered := woken[r.id]
			answered = answered || r.id == s.id && (s.action == acquire || s.action == cancel)
			prompted := s.action == passTime || e.db.notified[r.id.String()]
			if r.phase != waiting || answered || r.key == "" && !prompted || !e.reference.alive(r.id.owner) {
				continue
			}
			a := e.acquire(r.request)
			if a.state == "held" && !prompted {
				e.db.fail("waiter %v got the lock without a notification", r.id)
			}
			if a.state != "waiting" {
				woken[r.id], changed = a, true
			}
		}
	}
	return woken
}

// 2. So a waiter that has died never begins a run in the engine, whereas the server can grant it the
// lock just before it expires.
func (s *server) cancelWaits(expired []core.SessionView) {
	for _, v := range expired {
		for _, w := range v.Waits {
			s.apply(core.Cancel{Session: v.ID, Request: w.Request})
		}
	}
}

// 3. The server's leader ends an expired session. In the engine, the session lasts until another
// call comes across it. Until then, it can renew its lease, and its waits make a lock contended.
//
// reapBefore opens another session before a step that could tell, which ends the expired ones.
func (e *engine) reapBefore(s step) {
	caller := max(s.session, s.id.owner)
	reap := caller != 0 && s.action != openSession && s.action != revoke && !e.reference.alive(caller)
	for _, r := range e.clients.calls {
		if s.action == keepalive && r.phase == waiting && !e.reference.alive(r.id.owner) {
			r.phase, reap = finished, true
		}
	}
	if reap {
		e.call("open", pgruns.Protocol, "bystander", time.Minute.Milliseconds(), channel, "", "")
		e.call("end", "bystander")
	}
}

// 4. The engine remembers a lost run from the moment at which a later call records the loss, and so
// for longer than the server. recordLosses is called before time passes.
func (e *engine) recordLosses() {
	e.db.exec(`SELECT @.holdfast_enter(lock) FROM unnest($1::text[]) AS lock`, locks)
}

// 5. The server keeps a job's last success beyond its time while the job has other runs. The engine
// forgets every key on time.
func (s *server) forgetLastSuccesses() {
	for _, lock := range locks {
		for range keys {
			if v, _ := s.state.Lock(lock, 0); v.LastSuccess != nil && v.LastSuccess.ForgetAt() <= s.now {
				s.apply(core.ClearRun{Lock: lock, Key: v.LastSuccess.Key, By: operator})
			}
		}
	}
}

// 6. The server copies earlier attempts into a retry. The engine keeps them as rows, which can be
// forgotten during the retry, and of which a retry that never starts displaces the oldest.
func (s *server) trimAttempts(v lockView, names grantNames) lockView {
	const comparedAttempts = 2
	for i := range v.runs {
		last := &v.runs[i]
		for n := 0; n < comparedAttempts && last.Previous != nil && !s.forgotten[names[last.Previous.Grant]]; n++ {
			last = last.Previous
		}
		last.Previous = nil
	}
	return v
}

// 7. The server frees a revoked grant one TTL after the revocation. The engine has no leader, so it
// counts from the first keepalive that reports the revocation, and frees the grant in a later one.
func (s *server) freeRevokedGrants(session int) {
	v, _ := s.state.Session(core.SessionID(session))
	for _, g := range s.state.TakenBack(v.ID) {
		told, known := s.told[g.Grant]
		if !known {
			s.told[g.Grant] = s.now
		} else if g.Held && time.Duration(s.now-told) > v.TTL {
			s.apply(core.Revoke{Lock: g.Lock, Grant: g.Grant, Free: true})
		}
	}
}

// 8. The engine has one call to cancel a request and to release its grant. A cancel that comes after
// the grant leaves the key unused on both sides, but in the engine it counts as a failure to start.
func (s *server) cancel(id requestID) {
	session, request := id.onServer()
	if h, held := s.holder(id); held {
		s.apply(core.Release{Session: session, Grant: h.Number, Failed: true})
	}
	s.apply(core.Cancel{Session: session, Request: request})
}

// 9. A run with a schedule declares its job in the engine. On a server, its client does that.
func (s *server) declareScheduledJobs() {
	for _, lock := range locks {
		j, _ := s.state.Job(lock)
		if all := j.Runs(); j.Running && !j.Declared() && all[len(all)-1].Schedule != "" {
			s.apply(core.DeclareJob{SetJob: core.SetJob{Lock: lock, Schedule: core.Schedule{Cron: cron, TimeZone: timeZone}}, IfNew: true})
		}
	}
}

// 10. A retirement always outlasts the job's runs in the engine, but on the server only if the job
// was declared.
func (s *server) retire(lock string) (found bool) {
	if _, found = s.state.Job(lock); found {
		s.apply(core.DeclareJob{SetJob: core.SetJob{Lock: lock, Schedule: core.Schedule{Every: tick}}})
		s.apply(core.RetireJob{Lock: lock})
	}
	return found
}

// leavesOut reports whether the two sides are meant to disagree on the effect of a step.
func (h *history) leavesOut(s step) bool {
	holder, held := h.server.holder(s.id)
	retired := h.server.state.IsRetired(s.lock)
	switch s.action {
	case confirm:
		// 11. The server refuses to confirm a revoked grant. The engine's runs work without the table
		// of revocations, so the run begins, and the holder's next keepalive stops it.
		return holder.Revoked
	case refund:
		// 12. The engine takes back a run even after it was lost. For the rest, see 13.
		return !held || retired && s.schedule == ""
	case startFailed:
		// 13. The server can count a failure to start for a job that stays retired. In the engine, a
		// retired job has no failed keys: a report ends the retirement, and a refund is not counted.
		return retired
	case repeat:
		// 14. In the engine, a copy of a request that arrives between its refund and its release adds
		// the unconfirmed run again. The release then removes it.
		return held && h.clients.call(s.id).refunded
	}
	return false
}

// comparedPart returns the function that reduces the answers to a step to what both sides promise.
// Their states are compared in any case.
func (h *history) comparedPart(s step) func(answer) answer {
	r, held := h.clients.call(s.id), h.server.holds(s.id)
	nothing := func(answer) answer { return answer{} }
	switch {
	// 15. The server remembers the answer to the last request of each lane, and the engine the state
	// of each request. They word their answers to late copies differently, which no client reads.
	case s.action == repeat && held && r != h.clients.lastOnLane(s.id):
		return nothing
	case s.action == repeat && !held && (r.phase != waiting || !h.server.alive(s.id.owner)):
		return func(a answer) answer {
			if a.state == "held" || a.state == "waiting" {
				return a
			}
			return answer{state: "ended"}
		}
	// 16. The engine's release says whether the run has an outcome, and the server's whether the grant
	// was revoked. These mean the same only for the first release of a confirmed run.
	case s.action == release && (r.phase != granted || !r.confirmed || r.refunded):
		return nothing
	// 17. A revocation can be repeated after its grant has ended: on the server until the holder
	// releases the grant, and in the engine until a keepalive has reported the revocation.
	case s.action == revoke && !held && (h.engine.fences[s.id] != 0 || r.maxHold > 0):
		return nothing
	}
	return func(a answer) answer { return a }
}
