package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/server/peer"
	"holdfast/internal/server/store"
	"holdfast/internal/state/core"
	"holdfast/internal/state/nodeloop"
	"holdfast/internal/state/replica"
)

// ErrHasData is wrapped by the error of a node that was to join a cluster with
// a data directory that is not empty.
var ErrHasData = errors.New("cannot join a cluster: the data directory is in use")

// joinedFile is where a node that joined keeps the members that it knew then:
// until it has received the state it has their addresses from nowhere else.
const joinedFile = "JOINED"

// joining is a new node that waits until it is added to a cluster that runs.
type joining struct{ newcomer }

// join waits until the node is a member of the cluster to which one of
// cfg.Peers.Join belongs, and returns what that cluster says of itself.
func join(ctx context.Context, cfg Config, me *identity) (*peer.Plan, error) {
	j := &joining{newNewcomer(cfg, me)}
	j.task, j.news = "joining the cluster", "the node is not a member yet"
	j.state = "this node is waiting to be added to a cluster"
	return j.until(ctx, j.round)
}

// round asks every address once.
func (j *joining) round(ctx context.Context) (plan *peer.Plan, waits string, err error) {
	var reasons []string
	for _, addr := range j.cfg.Peers.Join {
		// Each address has its own time limit, so that a silent one does not hide the others.
		asking, cancel := context.WithTimeout(ctx, max(2*j.cfg.ElectionTimeout, 2*time.Second))
		a, err := peer.Ask(asking, j.cfg.dialing(), addr, peer.Question{})
		cancel()
		switch {
		case err != nil:
			reasons = append(reasons, fmt.Sprintf("%s does not answer: %v", addr, err))
			continue
		case a.State != peer.IsMember:
			reasons = append(reasons, fmt.Sprintf("the node at %s does not belong to a cluster", addr))
			continue
		case a.Supports < j.cfg.lowestPeerVersion():
			reasons = append(reasons, peer.TooOld("the member at "+addr, a.Supports, j.cfg.lowestPeerVersion()))
			continue
		case slices.Contains(a.Removed, j.me.facts.ID):
			return nil, "", fmt.Errorf("%w (according to %s): %s", nodeloop.ErrRemoved, addr, nodeloop.RemovedAdvice)
		}
		i := slices.IndexFunc(a.Members, func(m peer.Facts) bool { return m.ID == j.me.facts.ID })
		if i < 0 {
			return nil, fmt.Sprintf("the cluster at %s has not added this node, %016x: run against that cluster\n%s", addr, j.me.facts.ID, j.addCommands(a.Members)), nil
		}
		if was := a.Members[i]; was != j.me.facts {
			return nil, "", fmt.Errorf("%w: the cluster at %s lists it as %s with client address %s and peer address %s, but it was started as %s with %s and %s: use the listed settings, or remove that member (holdfast cluster remove %s) and start with an empty directory",
				ErrSetup, addr, was.Name, was.ClientAddr, was.PeerAddr, j.me.facts.Name, j.me.facts.ClientAddr, j.me.facts.PeerAddr, was.Name)
		}
		return &peer.Plan{Incarnation: a.Incarnation, Members: a.Members}, "", nil
	}
	return nil, strings.Join(reasons, "; "), nil
}

// setUpJoined makes a new node's directory that of a member without a state.
func (n *Node) setUpJoined(s *store.Store, plan *peer.Plan) error {
	if err := writePlanTo(filepath.Join(n.cfg.Dir, joinedFile), plan); err != nil {
		return err
	}
	if err := s.Join(plan.Incarnation); err != nil {
		return err
	}
	n.identity.belongs(s.Meta(), nil)
	n.log.Info("joining a cluster", "dir", n.cfg.Dir, "node", fmt.Sprintf("%016x", s.Meta().NodeID), "members", len(plan.Members))
	return nil
}

// checkJoin refuses to join with the data of a service that has always been alone. Any other
// node may keep --join for the day when it loses its disk. While it is the only member,
// [Node.otherService] checks those addresses. grew is for the entries that state lacks.
func checkJoin(cfg Config, meta store.Meta, state *core.State, grew bool) error {
	restored := state.Epoch() > 0
	members, removed := state.Members()
	hadOthers := grew || len(members) > 1 || len(removed) > 0
	if len(cfg.Peers.Join) == 0 || meta.Joined || restored || hadOthers {
		return nil
	}
	return fmt.Errorf("%w: %s holds the data of an already bootstrapped service: choose an empty directory. "+
		"Only to keep running that service, start it without --join, which it accepts once you have added another member", ErrHasData, cfg.Dir)
}

// logNamesOtherMember reports whether an entry changes the membership of another node than self.
func logNamesOtherMember(entries []*raftpb.Entry, self uint64) bool {
	for _, e := range entries {
		if e.GetType() != raftpb.EntryConfChangeV2 {
			continue
		}
		var change raftpb.ConfChangeV2
		_ = proto.Unmarshal(e.GetData(), &change) // the replica reports an invalid entry
		for _, c := range change.GetChanges() {
			if c.GetNodeId() != self {
				return true
			}
		}
	}
	return false
}

// firstOf is the snapshot that a replica begins with: the one that was found,
// or the blank one of a node that joined and has received nothing yet. That
// has the members' addresses, so that the node can answer them.
func firstOf(dir string, meta store.Meta, found *raftpb.Snapshot) (*raftpb.Snapshot, error) {
	if found != nil {
		return found, nil
	}
	c := core.Config{Incarnation: meta.Incarnation}
	if p := readPlanFrom(filepath.Join(dir, joinedFile)); p != nil && p.Incarnation == meta.Incarnation {
		for _, m := range p.Members {
			c.Members = append(c.Members, core.Member{ID: m.ID, Name: m.Name, ClientAddr: m.ClientAddr, PeerAddr: m.PeerAddr})
		}
	}
	return replica.Blank(c)
}

// lookUpTimeout bounds the search for a node that is to be added. It is far
// below what commands wait for their whole call.
const lookUpTimeout = 2 * time.Second

// LookUp asks who listens at an address, for a member that is to be added.
func (n *Node) LookUp(ctx context.Context, addr string) (peer.Answer, error) {
	if n.port == nil {
		return peer.Answer{}, fmt.Errorf("%w: this node has no peer port: start it with --name, --peer-listen and its advertised addresses", replica.ErrBadMember)
	}
	// Whoever asked is to hear what is wrong, before its own time is up.
	ctx, cancel := context.WithTimeout(ctx, lookUpTimeout)
	defer cancel()
	a, err := peer.Ask(ctx, n.cfg.dialing(), addr, peer.Question{})
	if err != nil {
		return a, fmt.Errorf("%w: no new node answers at %s: start the new node first, with --join: %w", replica.ErrBadMember, addr, err)
	}
	return a, nil
}
