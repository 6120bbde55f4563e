package sim

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/node/nodeloop"
	"holdfast/internal/planted"
	"holdfast/server/core"
	"holdfast/server/replica"
)

// Receive implements nodeloop.Peers.
func (s *server) Receive() (e nodeloop.PeerEvents) {
	e, s.events = s.events, e
	return e
}

// Peer implements nodeloop.Peers. Members report their status with each message, and
// their health while they reach each other.
func (s *server) Peer(id uint64) nodeloop.PeerStatus {
	status := s.peers[id]
	if o := s.w.serverOf(id); o != nil && o != s && o.up && o.still == 0 && s.w.joined(s, o) {
		h := o.loop.Health()
		status.Connected, status.DiskLatency, status.Demoted = true, h.DiskLatency, h.Demoted
	}
	return status
}

// Announce implements nodeloop.Peers. Simulated addresses never change.
func (s *server) Announce(core.Member) {}

// Send implements nodeloop.Peers.
func (s *server) Send(m replica.Message) {
	snap := m.GetType() == raftpb.MsgSnap
	to := s.w.reaches(s, m.GetTo())
	if to == nil {
		if snap {
			s.events.Snapshots = append(s.events.Snapshots, nodeloop.SnapshotReport{To: m.GetTo(), OK: false})
		}
		return
	}
	s.w.obs.Sending(s)
	h := s.loop.Health()
	told := nodeloop.PeerStatus{Supports: s.supports, Fit: !h.Unfit, RefusesData: h.RefusesData}
	if s.w.pipelined() {
		told.RoundTrip = 4 * time.Millisecond
	}
	if snap {
		s.sendSnapshot(m, to, told)
		return
	}
	s.w.net.carry(betweenMembers, &s.process, &to.process, func() { s.deliver(m, to, told) }, s.alive(func() {
		s.events.Unreachable = append(s.events.Unreachable, m.GetTo())
		s.wake()
	}))
}

// sendSnapshot sends one over a connection of its own. Every transfer ends in
// a report, whatever becomes of it (D6).
func (s *server) sendSnapshot(m replica.Message, to *server, told nodeloop.PeerStatus) {
	ended := false
	report := func(ok bool) func() {
		return s.alive(func() {
			if !ended && !planted.On("D6-no-report") {
				ended = true
				s.events.Snapshots = append(s.events.Snapshots, nodeloop.SnapshotReport{To: m.GetTo(), OK: ok})
				s.wake()
			}
		})
	}
	s.w.after(between(s.rng, 0, s.w.TTL/2), func() {
		s.w.net.carry(transfers, &s.process, &to.process, func() {
			ok := to.up && storedBytes(m.GetSnapshot(), nil) <= to.loop.Health().Room && s.deliver(m, to, told)
			s.w.meet(SnapshotSent)
			s.w.net.carry(transfers, &to.process, &s.process, report(ok), nil)
		}, report(false))
	})
	s.in(4*nodeloop.ElectionTicks*s.w.Tick, report(false))
}

// deliver puts a message before a member, if that lets the sender in: the
// handshake names the incarnation, who speaks and who is meant (D7), and what
// each can apply (invariant 9).
func (s *server) deliver(m replica.Message, to *server, told nodeloop.PeerStatus) bool {
	switch {
	case !to.up || (to.id != m.GetTo() || to.inc != s.inc) && !planted.On("D7-no-handshake"):
		return false
	case told.Supports < to.m.State().Version() || to.supports < s.m.State().Version():
		return false
	case to.m.State().WasRemoved(s.id):
		life := s.life
		s.w.net.carry(betweenMembers, &to.process, &s.process, func() {
			if s.up && s.life == life {
				s.events.RemovedBy = to.id
				s.wake()
			}
		}, nil)
		return false
	}
	s.w.obs.Delivered(s, to)
	to.peers[s.id] = told
	to.events.Messages = append(to.events.Messages, m)
	to.wake()
	return true
}

// askToJoin is what a machine without data does: it asks a member whether it
// is one, again and again, and then begins as a member without a state.
func (s *server) askToJoin() {
	w := s.w
	if !s.joining || s.gone {
		return
	}
	w.after(max(5*w.Tick, 100*time.Millisecond), s.askToJoin)
	o := w.anyServer(s.rng)
	if o == nil || o == s {
		return
	}
	w.net.carry(betweenMembers, &s.process, &o.process, func() {
		if !o.up || o.joining {
			return
		}
		members := slices.Clone(o.members)
		for _, m := range members {
			if m.ID == s.id {
				inc := o.inc
				w.net.carry(betweenMembers, &o.process, &s.process, func() { s.joins(inc, members) }, nil)
			}
		}
	}, nil)
}
