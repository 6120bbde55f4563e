package sim

import (
	"math/rand/v2"
	"slices"
)

// The property and the situation of an old minority.
const (
	Strangers Property  = "members of two services do not talk (D7)"
	GoesOn    Situation = "members of the old service go on beside the new one"
)

// overlook leaves some of the old servers running when the service begins anew,
// never so many that they could find a majority. After a while somebody sees them,
// and stops them.
func (w *world) overlook(r *rand.Rand) {
	most := len(w.servers)
	for _, s := range w.servers {
		voters := 0
		for _, m := range s.members {
			if !m.Learner {
				voters++
			}
		}
		begins := s.address(s.id) == w.member(0, 0).PeerAddr // at that address the new service does
		limit := min(most, (voters-1)/2)
		// A leader might still get the answers of those who are no more.
		if !s.up || s.joining || begins || s.m.Role().Elected || len(w.strays) >= limit || r.IntN(3) == 0 {
			continue
		}
		most = limit
		s.say("is left running")
		w.servers = without(w.servers, s)
		w.strays = append(w.strays, s)
		w.meet(GoesOn)
		w.lasts(between(r, w.TTL, 20*w.TTL), func() {
			s.bury()
			w.strays = without(w.strays, s)
		})
	}
}

// isStray reports whether a server belongs to a service that is no more.
func (w *world) isStray(s *server) bool { return slices.Contains(w.strays, s) }

// address is where a server thinks that a member is; empty if it knows of none.
func (s *server) address(id uint64) string {
	for _, m := range s.members {
		if m.ID == id {
			return m.PeerAddr
		}
	}
	return ""
}

// reaches is the machine that a server finds where it thinks that a member is;
// nil if there is none. A stray may find one of the new service there.
func (w *world) reaches(s *server, id uint64) *server {
	if !w.isStray(s) {
		return w.serverOf(id)
	}
	for _, o := range w.strays {
		if o.id == id {
			return o
		}
	}
	at := s.address(id)
	for _, o := range w.servers {
		if at != "" && o.up && o.address(o.id) == at {
			return o
		}
	}
	return nil
}

// talks checks that two members belong to one service.
func (j *judge) talks(a, b *server) {
	if a.inc != b.inc {
		j.object(Strangers, "%s accepted a message from %s, which belongs to another cluster", b.name, a.name)
	}
}
