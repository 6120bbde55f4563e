package sim

import (
	"math/rand/v2"
	"slices"
	"time"
)

// The properties and situations of early elections.
const (
	SlowFailover   Property  = "a killed leader is replaced at once (D10)"
	NeedlessVote   Property  = "one broken link does not depose a leader (D10)"
	ElectedEarly   Situation = "a leader is elected before the election timeout"
	FalselyDown    Situation = "one follower takes a running leader for dead"
	EntriesOverlap Situation = "several entries are in flight"
)

// failoverLimit covers an early election on a healthy network, and is below every
// simulated election timeout.
const failoverLimit = 120 * time.Millisecond

// reportDown lets the transport of to find that s is down.
func (s *server) reportDown(to *server) {
	id := s.id
	s.w.net.carry(betweenMembers, &s.process, &to.process, to.alive(func() {
		to.events.Down = append(to.events.Down, id)
		to.wake()
	}), nil)
}

// closeSockets tells the peers, each at its own time, that the process is ending.
func (s *server) closeSockets() {
	w := s.w
	if w.isStray(s) {
		return
	}
	spread := pick(s.rng, 0, 10*time.Millisecond)
	for _, o := range w.servers {
		if o != s {
			w.after(between(s.rng, 0, spread), func() { s.reportDown(o) })
		}
	}
	w.obs.Killed(s)
}

// killed checks that a killed leader of a healthy cluster is replaced by an early election.
func (j *judge) killed(s *server) {
	w, term := j.w, s.m.Role().Term
	if !s.leading || len(w.servers) < 3 {
		return
	}
	undisturbed := j.undisturbed(s)
	w.after(failoverLimit, func() {
		next := w.leader()
		if next != nil {
			w.meet(ElectedEarly)
		}
		// In larger clusters two candidates can, rarely, both win the pre-vote.
		if undisturbed() && len(w.servers) == 3 && (next == nil || next.m.Role().Term != term+1) {
			w.object(SlowFailover, "%s was killed %v ago, and term %d has no leader", s.name, failoverLimit, term+1)
		}
	})
}

// misreport makes one follower take its running leader for dead, now and then.
func (w *world) misreport(r *rand.Rand) {
	w.after(between(r, time.Second, 8*time.Second), func() {
		if w.calm {
			return
		}
		w.misreport(r)
		lead, s := w.leader(), w.anyServer(r)
		if lead == nil || s == nil || s == lead {
			return
		}
		w.meet(FalselyDown)
		lead.reportDown(s)
		w.obs.Misreported(lead, s)
	})
}

// misreported checks that one follower's broken connection does not depose the leader.
func (j *judge) misreported(lead, s *server) {
	undisturbed := j.undisturbed(lead)
	j.w.after(failoverLimit, func() {
		if undisturbed() && !lead.leading {
			j.object(NeedlessVote, "%s was deposed although only %s lost its connection", lead.name, s.name)
		}
	})
}

// undisturbed returns a function that reports whether the cluster was healthy at
// this call and no fault has begun since.
func (j *judge) undisturbed(lead *server) func() bool {
	w := j.w
	delayed := []Fault{LoseCall, RepeatCall, ShutDown, DiskFull, Flap, Transfer, AddMember, RemoveMember, Wipe, Upgrade, Restore, Recover, Stutter}
	healthy := !messy_(w) && allWork_(w) && w.now-j.office.whole > time.Second &&
		!slices.ContainsFunc(delayed, func(f Fault) bool { return w.Rates[f] > 0 }) &&
		!slices.ContainsFunc(w.servers, func(s *server) bool { return s.m.Role().Leader != lead.id })
	ordinal := w.ordinal
	return func() bool { return healthy && w.ordinal == ordinal }
}

// pipelined reports whether the members see a round trip that is long enough for
// several entries in flight.
func (w *world) pipelined() bool { return w.Seed%3 == 2 }
