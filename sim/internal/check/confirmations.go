package check

import (
	"time"

	"holdfast/sim/internal/spec"
	"holdfast/sim/internal/world"
)

// A route is one direction of the link between two members.
type route struct{ from, to *world.Server }

// A contact has the latest times at which a message arrived on a route.
type contact struct {
	delivered time.Duration
	answered  time.Duration // of a message after which one arrived in the other direction
}

// recordContact notes that a message between members has arrived.
func (ck *Checker) recordContact(from, to *world.Server) {
	there := ck.contacts[route{from, to}]
	there.delivered = ck.w.Now
	ck.contacts[route{from, to}] = there

	back := ck.contacts[route{to, from}]
	back.answered = back.delivered
	ck.contacts[route{to, from}] = back
}

// checkConfirmed checks that a leader made a round trip to a quorum between reading a keepalive
// and answering it. Clients would notice a confirmation that is a few milliseconds too old only
// if an election fitted into that time.
func (ck *Checker) checkConfirmed(s *world.Server, m world.Message) {
	voters := 0
	for _, member := range s.Members {
		if !member.Learner {
			voters++
		}
	}
	reached := 1                    // the leader itself
	for r, c := range ck.contacts { // the order does not matter
		if r.from == s && c.answered >= m.ReadAt {
			reached++
		}
	}
	// One voter may have been added since the confirmation.
	if quorum := (voters-1)/2 + 1; reached < quorum {
		ck.Violate(spec.Unconfirmed, "%s answered a keepalive of session %d, but has reached only %d of %d voters since it arrived at %v",
			s.Name, ck.SessionNumber(m.Session), reached, voters, m.ReadAt)
	}
}
