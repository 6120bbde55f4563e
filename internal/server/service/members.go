package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/server/peer"
	"holdfast/internal/state/core"
	"holdfast/internal/state/nodeloop"
	"holdfast/internal/state/policy"
	"holdfast/internal/state/replica"
)

// hashWait bounds the wait for the log entry at which the state is to be hashed.
const hashWait = 5 * time.Second

// Cluster is the cluster as one member sees it.
type Cluster = nodeloop.ClusterView

// Cluster returns this member's view, whether or not it is ready.
func (c *Call) Cluster(ctx context.Context) (Cluster, error) {
	if err := c.usePool(c.s.pools.lookups).admit(ctx, c.s.pools.lookups.workers, nil); err != nil {
		return Cluster{}, err
	}
	v, err := c.s.node.Cluster(ctx)
	return v, noEffect(err)
}

// HashAt hashes the state right after a log entry, or the current one for index 0.
func (c *Call) HashAt(ctx context.Context, index uint64) (hash string, at uint64, err error) {
	if err := c.authorize(ctx, onAllLocks(policy.Read)); err != nil {
		return "", 0, err
	}
	var state *core.State
	defer c.End()
	err = c.usePool(c.s.pools.hashes).admit(ctx, c.s.pools.hashes.workers, func() (err error) {
		wait, cancel := context.WithTimeout(ctx, hashWait)
		defer cancel()
		if state, err = c.s.node.StateAt(wait, index); err != nil && ctx.Err() == nil && wait.Err() != nil {
			return Refuse(driver.NotFound, "entry %d was not applied here within %v: ask for an earlier one", index, hashWait)
		}
		return err
	})
	if err != nil {
		return "", 0, noEffect(err)
	}
	return fmt.Sprintf("%x", state.Hash()), state.Index(), nil
}

// leaderView returns the cluster after a quorum confirmed that this member leads.
func (c *Call) leaderView(ctx context.Context) (Cluster, error) {
	if _, _, err := c.s.snapshot(ctx, false); err != nil {
		return Cluster{}, err
	}
	v, err := c.s.node.Cluster(ctx)
	return v, noEffect(err)
}

// AddMember adds a learner, for an operator; it is idempotent. If m.ID is 0, the
// node at m.PeerAddr is asked for its details and the cluster version it supports.
func (c *Call) AddMember(ctx context.Context, m core.Member, supports uint32, by string) (v Cluster, err error) {
	op := &operation{call: "add-member", by: by, on: describeMember(m), attrs: []any{"id", m.ID, "name", Clip(m.Name), "peer_address", Clip(m.PeerAddr)}}
	err = c.operate(ctx, op, func() (err error) {
		if err := checkMemberAddress("peer_address", m.PeerAddr); err != nil {
			return err
		}
		if v, err = c.leaderView(ctx); err == nil && m.ID == 0 {
			m, supports, err = c.s.lookUp(ctx, m, v.Incarnation)
		}
		if err = cmp.Or(err, checkMemberAddress("client_address", m.ClientAddr)); err != nil {
			return err
		}
		if op.on = describeMember(m); supports < v.Version {
			return Refuse(driver.Unsupported, "the new node supports cluster versions up to %d, and this cluster is at %d: upgrade it to the members' release or a later one", supports, v.Version)
		}
		for _, have := range v.Members {
			if have.Learner = false; have.Member == m {
				c.s.markUnchanged(op)
				return nil
			}
		}
		if err = c.s.begin(ctx, op); err == nil {
			v, err = c.s.changeMembers(ctx, replica.Change{Kind: replica.AddLearner, Member: m})
		}
		return err
	})
	return v, err
}

func (s *Service) changeMembers(ctx context.Context, change replica.Change) (Cluster, error) {
	if err := s.node.ChangeMembers(ctx, change); err != nil {
		return Cluster{}, err
	}
	return s.node.Cluster(ctx)
}

// RemoveMember removes a member, for an operator. A leader that is to be removed
// transfers leadership and redirects the caller.
func (c *Call) RemoveMember(ctx context.Context, ref MemberRef, by string) (m core.Member, v Cluster, err error) {
	op := &operation{call: "remove-member", by: by, on: "member " + ref.String(), attrs: []any{"id", ref.ID, "name", Clip(ref.Name)}}
	err = c.operate(ctx, op, func() (err error) {
		if v, err = c.leaderView(ctx); err != nil {
			return err
		}
		if m, err = ref.find(v); err != nil {
			return err
		}
		if err := c.s.begin(ctx, op); err != nil {
			return err
		}
		if m.ID != v.NodeID || len(v.Members) == 1 {
			v, err = c.s.changeMembers(ctx, replica.Change{Kind: replica.Remove, Member: m})
			return err
		}
		if _, err := c.s.node.TransferLeadership(ctx, 0); err != nil {
			return fmt.Errorf("%s is the leader and must transfer leadership before it is removed: %w", replica.Called(m), err)
		}
		_, err = c.leaderView(ctx)
		return cmp.Or[error](err, Refuse(driver.Unavailable, "the member became leader again before it was removed: try again"))
	})
	return m, v, err
}

// TransferLeadership makes another member the leader, for an operator. The zero
// ref selects the member with the longest log.
func (c *Call) TransferLeadership(ctx context.Context, ref MemberRef, by string) (leader MemberRef, err error) {
	op := &operation{call: "transfer", by: by, on: "leadership to " + ref.String(), attrs: []any{"id", ref.ID, "name", Clip(ref.Name)}}
	err = c.operate(ctx, op, func() error {
		var to core.Member
		v, err := c.leaderView(ctx)
		if err == nil && ref != (MemberRef{}) {
			to, err = ref.find(v)
		}
		if err != nil {
			return err
		}
		if err := c.s.begin(ctx, op); err != nil {
			return err
		}
		if leader.ID, err = c.s.node.TransferLeadership(ctx, to.ID); err != nil {
			return err
		}
		if leader.ID == v.NodeID {
			c.s.markUnchanged(op)
		}
		to, _ = leader.find(v) // only for its name
		leader.Name = to.Name
		op.on = "leadership to " + leader.String()
		return nil
	})
	return leader, err
}

// MemberRef names a member by its name or its ID.
type MemberRef struct {
	Name string
	ID   uint64
}

// String returns the name, the ID, or "any".
func (r MemberRef) String() string {
	if r.Name == "" && r.ID != 0 {
		return fmt.Sprintf("%016x", r.ID)
	}
	return cmp.Or(Clip(r.Name), "any")
}

func (r MemberRef) find(v Cluster) (m core.Member, err error) {
	switch i := slices.IndexFunc(v.Members, func(m nodeloop.MemberView) bool { return m.ID == r.ID || r.Name != "" && m.Name == r.Name }); {
	case r == MemberRef{}:
		return m, Invalid("the member is missing: want its name or its id, as ClusterStatus shows them")
	case r.Name != "" && r.ID != 0:
		return m, Invalid("name and id are mutually exclusive")
	case i >= 0:
		return v.Members[i].Member, nil
	case slices.Contains(v.Removed, r.ID):
		return m, Refuse(driver.NotFound, "member %s was already removed", r)
	}
	return m, Refuse(driver.NotFound, "no member %s: see the members with ClusterStatus (holdfast cluster status)", r)
}

func describeMember(m core.Member) string {
	if m.ID == 0 {
		return "member " + MemberRef{Name: m.Name}.String()
	}
	return fmt.Sprintf("member %s (%016x)", Clip(m.Name), m.ID)
}

// lookUp asks a joining node for its details and its newest cluster version.
func (s *Service) lookUp(ctx context.Context, n core.Member, incarnation uint64) (core.Member, uint32, error) {
	a, err := s.node.LookUp(ctx, n.PeerAddr)
	switch {
	case err != nil:
		return n, 0, err
	case a.State == peer.IsMember && a.Incarnation != incarnation:
		err = fmt.Errorf("%w: the node at %s belongs to another cluster: stop it, and start it with --join and an empty data directory", replica.ErrMemberExists, n.PeerAddr)
	case a.State == peer.IsFounding || a.State == peer.IsNew && len(a.List) > 0:
		err = fmt.Errorf("%w: the node at %s is bootstrapping its own cluster: start it with --join instead of --initial-cluster", replica.ErrMemberExists, n.PeerAddr)
	case n.Name != "" && n.Name != a.Name:
		err = fmt.Errorf("%w: the node at %s is named %q, not %q: change its --name, or add it under its current name", replica.ErrBadMember, n.PeerAddr, Clip(a.Name), Clip(n.Name))
	case a.PeerAddr != n.PeerAddr:
		err = fmt.Errorf("%w: the node at %s advertises the peer address %q: add it under that address, or change its --peer-advertise", replica.ErrBadMember, n.PeerAddr, Clip(a.PeerAddr))
	}
	return core.Member{ID: a.ID, Name: a.Name, PeerAddr: a.PeerAddr, ClientAddr: a.ClientAddr}, a.Supports, err
}
