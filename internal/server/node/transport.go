package node

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/server/peer"
	"holdfast/internal/server/store"
	"holdfast/internal/state/core"
	"holdfast/internal/state/nodeloop"
	"holdfast/internal/state/replica"
)

// Bounds of peer input that the loop has not taken yet. The excess is dropped;
// peers resend what matters.
const (
	maxPeerMessages = 8192
	maxPeerBytes    = 64 << 20
	maxAnnounced    = 64
)

// transport implements [nodeloop.Peers] on the node's peer port, if it has one.
type transport struct {
	n     *Node
	store *store.Store

	mu     sync.Mutex
	events nodeloop.PeerEvents
	bytes  int
}

// update changes the pending events and wakes the loop.
func (t *transport) update(fn func(*nodeloop.PeerEvents)) {
	t.mu.Lock()
	fn(&t.events)
	t.mu.Unlock()
	t.n.in.wake()
}

func (t *transport) onMessage(m peer.Message) {
	size := 64
	for _, e := range m.Raft.GetEntries() {
		size += len(e.GetData())
	}
	t.update(func(e *nodeloop.PeerEvents) {
		if len(e.Messages) < maxPeerMessages && t.bytes+size <= maxPeerBytes {
			e.Messages = append(e.Messages, replica.Message{Group: m.Group, Message: m.Raft})
			t.bytes += size
		}
	})
}

func (t *transport) onUnreachable(id uint64) {
	t.update(func(e *nodeloop.PeerEvents) {
		if !slices.Contains(e.Unreachable, id) {
			e.Unreachable = append(e.Unreachable, id)
		}
	})
}

func (t *transport) onDown(id uint64) {
	t.update(func(e *nodeloop.PeerEvents) {
		if !slices.Contains(e.Down, id) {
			e.Down = append(e.Down, id)
		}
	})
}

func (t *transport) onSnapshotSent(id uint64, ok bool) {
	t.update(func(e *nodeloop.PeerEvents) {
		e.Snapshots = append(e.Snapshots, nodeloop.SnapshotReport{To: id, OK: ok})
	})
}

func (t *transport) loadSnapshot(term, index uint64) ([]byte, error) {
	data, err := t.store.ReadSnapshot(term, index)
	if err != nil {
		t.update(func(e *nodeloop.PeerEvents) { e.Unreadable = index })
	}
	return data, err
}

func (t *transport) onRefused(id uint64, why *peer.Refusal) {
	t.n.log.Debug("connection refused by peer", "member", fmt.Sprintf("%016x", id), "reason", why)
	if errors.Is(why, peer.ErrRemoved) {
		t.update(func(e *nodeloop.PeerEvents) { e.RemovedBy = id })
	}
}

func (t *transport) onAnnounced(f peer.Facts) {
	t.update(func(e *nodeloop.PeerEvents) {
		if len(e.Announced) < maxAnnounced {
			e.Announced = append(e.Announced, core.Member{ID: f.ID, Name: f.Name, ClientAddr: f.ClientAddr, PeerAddr: f.PeerAddr})
		}
	})
}

func (t *transport) Receive() (e nodeloop.PeerEvents) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, t.events, t.bytes = t.events, e, 0
	return e
}

func (t *transport) Send(m replica.Message) {
	if t.n.port != nil {
		t.n.port.Send(peer.Message{Group: m.Group, Raft: m.Message})
	} else if m.GetType() == raftpb.MsgSnap {
		t.onSnapshotSent(m.GetTo(), false)
	}
}

func (t *transport) Peer(id uint64) (s nodeloop.PeerStatus) {
	if port := t.n.port; port != nil {
		s.Fit, s.RefusesData, s.RoundTrip = port.Fit(id), port.RefusesData(id), port.RoundTrip(id)
		s.Supports, _ = port.Supports(id)
		link := port.Status(id)
		s.Connected, s.DiskLatency, s.Demoted, s.Reaches = link.Connected, link.DiskLatency, link.Demoted, link.Reaches
		s.Paused, s.ConnectedFor = link.Paused, link.ConnectedFor
		s.Trip, s.Trips, s.Blocked, s.ForwardingBlocked = link.Trip, link.Trips, link.Blocked, link.ForwardingBlocked
	}
	return s
}

func (t *transport) Announce(self core.Member) { t.n.port.Tell(factsOf(self)) }

// connect starts to accept and dial peer connections.
func (t *transport) connect(meta store.Meta) {
	n := t.n
	if n.port != nil {
		n.port.Join(peer.Self{
			Incarnation: meta.Incarnation, ID: meta.NodeID, Group: meta.Group, Addr: n.cfg.Peers.PeerAddr,
			Name: cmp.Or(n.loop.Member(meta.NodeID).Name, n.cfg.Peers.Name), Supports: n.loop.State().Supports(),
			Version: func() uint32 { return n.status.Load().Version }, Lowest: n.cfg.lowestPeerVersion(), Checker: n.checker,
		}, peer.Events{Receive: t.onMessage, Unreachable: t.onUnreachable, SnapshotSent: t.onSnapshotSent, Refused: t.onRefused, Told: t.onAnnounced, Down: t.onDown})
	}
	t.setMembers(n.loop.State().Members())
}

func (t *transport) setMembers(members []core.Member, removed []uint64) {
	t.n.identity.setMembers(members, removed)
	t.n.checker.SetMembers(members)
	if t.n.port == nil {
		return
	}
	t.n.warnOfLoneSettings(t.store.Meta().NodeID, members)
	var list []peer.Member
	for _, m := range members {
		list = append(list, peer.Member{ID: m.ID, Name: m.Name, Addr: m.PeerAddr, Also: t.n.cfg.Peers.listed(m.Name)})
	}
	t.n.port.SetMembers(list, removed)
}
