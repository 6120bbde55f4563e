package nodeloop

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/server/replica"
)

// MaxInFlight bounds the entries that a leader has proposed and not applied.
const MaxInFlight = 8

const (
	// minEntryGap is the least time between overlapping entries. Each costs every
	// member a sync, so nearby members do better with one large entry at a time.
	minEntryGap = 500 * time.Microsecond
	// commitDelay is how long a new commit index waits for an entry to carry it.
	commitDelay = 3 * time.Millisecond
)

// sizePipeline spreads the entries in flight over the round trip to a quorum.
func (l *Loop) sizePipeline() {
	voters, trips := 0, []time.Duration{0}
	for _, m := range l.members.list {
		if m.Learner {
			continue
		}
		voters++
		if rtt := l.cfg.Peers.Peer(m.ID).RoundTrip; rtt > 0 && m.ID != l.cfg.ID {
			trips = append(trips, rtt)
		}
	}
	slices.Sort(trips)
	rtt, q := trips[min(voters/2, len(trips)-1)], &l.proposals
	q.depth = min(max(int(rtt/minEntryGap), 1), MaxInFlight)
	q.gap = rtt / time.Duration(q.depth)
}

// nextOverlap returns when the queued commands may follow the entries in flight;
// 0 if there are none of either, or if they must wait for one to be applied.
func (l *Loop) nextOverlap() time.Duration {
	q := &l.proposals
	n := len(q.inFlight)
	if n == 0 || n >= q.depth || q.queued() == 0 || l.space.level != spaceAmple || l.transferring(l.now()) || l.stopping {
		return 0
	}
	return q.inFlight[n-1].proposed + q.gap
}

// heldAppend is an append without entries that has not been sent yet.
type heldAppend struct {
	replica.Message
	until time.Duration
}

// holdAppend delays an append that has no entries, and reports whether it did.
// Raft sends one after each commit. Under load the next entry replaces it, which
// halves the messages between members.
func (l *Loop) holdAppend(m replica.Message) bool {
	if m.GetType() != raftpb.MsgApp {
		return false
	}
	p, empty := &l.peers, len(m.GetEntries()) == 0
	switch i := slices.IndexFunc(p.held, func(h heldAppend) bool { return h.GetTo() == m.GetTo() }); {
	case empty && i < 0:
		p.held = append(p.held, heldAppend{m, l.now() + commitDelay})
	case empty:
		p.held[i].Message = m
	case i >= 0:
		p.held = slices.Delete(p.held, i, i+1)
	}
	return empty
}

// sendHeld sends the delayed appends that are due, or all of them.
func (l *Loop) sendHeld(all bool) {
	for p := &l.peers; len(p.held) > 0 && (all || l.now() >= p.held[0].until); p.held = slices.Delete(p.held, 0, 1) {
		if !l.disk.silent {
			l.cfg.Peers.Send(p.held[0].Message)
		}
	}
}
