package world

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/node/nodeloop"
	"holdfast/internal/planted"
	"holdfast/server/core"
	"holdfast/server/replica"
	"holdfast/sim/internal/random"
	"holdfast/sim/internal/spec"
)

// Receive implements nodeloop.Peers.
func (s *Server) Receive() (e nodeloop.PeerEvents) {
	e, s.events = s.events, e
	return e
}

// Peer implements nodeloop.Peers. Members report their status with each message, and
// their health while they reach each other.
func (s *Server) Peer(id uint64) nodeloop.PeerStatus {
	status := s.peers[id]
	if o := s.w.ServerByID(id); o != nil && o != s && o.Up && o.Paused == 0 && s.w.Linked(s, o) {
		h := o.Loop.Health()
		status.Connected, status.DiskLatency, status.Demoted = true, h.DiskLatency, h.Demoted
	}
	return status
}

// Announce implements nodeloop.Peers. Simulated addresses never change.
func (s *Server) Announce(core.Member) {}

// Send implements nodeloop.Peers.
func (s *Server) Send(m replica.Message) {
	snap := m.GetType() == raftpb.MsgSnap
	to := s.w.resolve(s, m.GetTo())
	if to == nil {
		if snap {
			s.events.Snapshots = append(s.events.Snapshots, nodeloop.SnapshotReport{To: m.GetTo(), OK: false})
		}
		return
	}
	s.w.Observer.Sending(s)
	h := s.Loop.Health()
	told := nodeloop.PeerStatus{Supports: s.supports, Fit: !h.Unfit, RefusesData: h.RefusesData}
	if s.w.Pipelined() {
		told.RoundTrip = 4 * time.Millisecond
	}
	if snap {
		s.sendSnapshot(m, to, told)
		return
	}
	s.w.Net.Send(betweenMembers, &s.Process, &to.Process, func() { s.deliver(m, to, told) }, s.WhenRunning(func() {
		s.events.Unreachable = append(s.events.Unreachable, m.GetTo())
		s.wake()
	}))
}

// sendSnapshot sends one over a connection of its own. Every transfer ends in
// a report, whatever becomes of it (D6).
func (s *Server) sendSnapshot(m replica.Message, to *Server, told nodeloop.PeerStatus) {
	ended := false
	report := func(ok bool) func() {
		return s.WhenRunning(func() {
			if !ended && !planted.On("D6-no-report") {
				ended = true
				s.events.Snapshots = append(s.events.Snapshots, nodeloop.SnapshotReport{To: m.GetTo(), OK: ok})
				s.wake()
			}
		})
	}
	s.w.After(random.Between(s.rng, 0, s.w.TTL/2), func() {
		s.w.Net.Send(snapshotTransfers, &s.Process, &to.Process, func() {
			ok := to.Up && StoredBytes(m.GetSnapshot(), nil) <= to.Loop.Health().Room && s.deliver(m, to, told)
			s.w.Reach(spec.SnapshotSent)
			s.w.Net.Send(snapshotTransfers, &to.Process, &s.Process, report(ok), nil)
		}, report(false))
	})
	s.After(4*nodeloop.ElectionTicks*s.w.Tick, report(false))
}

// deliver puts a message before a member, if that lets the sender in: the
// handshake names the incarnation, who speaks and who is meant (D7), and what
// each can apply (invariant 9).
func (s *Server) deliver(m replica.Message, to *Server, told nodeloop.PeerStatus) bool {
	switch {
	case !to.Up || (to.ID != m.GetTo() || to.Incarnation != s.Incarnation) && !planted.On("D7-no-handshake"):
		return false
	case told.Supports < to.Replica.State().Version() || to.supports < s.Replica.State().Version():
		return false
	case to.Replica.State().WasRemoved(s.ID):
		life := s.Life
		s.w.Net.Send(betweenMembers, &to.Process, &s.Process, func() {
			if s.Up && s.Life == life {
				s.events.RemovedBy = to.ID
				s.wake()
			}
		}, nil)
		return false
	}
	s.w.Observer.Delivered(s, to)
	to.peers[s.ID] = told
	to.events.Messages = append(to.events.Messages, m)
	to.wake()
	return true
}

// askToJoin is what a machine without data does: it asks a member whether it
// is one, again and again, and then begins as a member without a state.
func (s *Server) askToJoin() {
	w := s.w
	if !s.Joining || s.Gone {
		return
	}
	w.After(max(5*w.Tick, 100*time.Millisecond), s.askToJoin)
	o := w.AnyServer(s.rng)
	if o == nil || o == s {
		return
	}
	w.Net.Send(betweenMembers, &s.Process, &o.Process, func() {
		if !o.Up || o.Joining {
			return
		}
		members := slices.Clone(o.Members)
		for _, m := range members {
			if m.ID == s.ID {
				inc := o.Incarnation
				w.Net.Send(betweenMembers, &o.Process, &s.Process, func() { s.join(inc, members) }, nil)
			}
		}
	}, nil)
}

// reportDown lets the transport of to find that s is down.
func (s *Server) reportDown(to *Server) {
	id := s.ID
	s.w.Net.Send(betweenMembers, &s.Process, &to.Process, to.WhenRunning(func() {
		to.events.Down = append(to.events.Down, id)
		to.wake()
	}), nil)
}

// closeSockets tells the peers, each at its own time, that the process is ending.
func (s *Server) closeSockets() {
	w := s.w
	if w.IsStray(s) {
		return
	}
	spread := random.Pick(s.rng, 0, 10*time.Millisecond)
	for _, o := range w.Servers {
		if o != s {
			w.After(random.Between(s.rng, 0, spread), func() { s.reportDown(o) })
		}
	}
	w.Observer.Killed(s)
}

// pipelined reports whether the members see a round trip that is long enough for
// several entries in flight.
func (w *World) Pipelined() bool { return w.Seed%3 == 2 }
