package nodeloop

import (
	"fmt"
	"time"

	"holdfast/internal/state/core"
	"holdfast/internal/state/replica"
)

// Status is what a node says about itself.
type Status struct {
	NodeID      uint64
	LeaderID    uint64 // 0: unknown
	LeaderAddr  string // for clients; empty: unknown
	Role        string // leader, follower, candidate
	Term        uint64
	Applied     uint64 // index
	Domain      [16]byte
	Incarnation uint64
	Version     uint32 // cluster version
	Epoch       uint16
	LastNumber  uint64
	Revision    core.Revision
	Clock       core.Clock
	Calendar    *core.Calendar
	Sessions    int
	Locks       int
	Ready       bool
	Reason      string // why it is not ready
}

// MemberView is one member as a node sees it.
type MemberView struct {
	core.Member
	// Progress is known to the leader only; elsewhere it is nil.
	Progress *replica.Progress
	Supports uint32 // newest cluster version that it can apply; 0: unknown
}

// ClusterView is the cluster as one node sees it.
type ClusterView struct {
	NodeID, Leader, Term, Applied, Commit uint64
	Domain                                [16]byte
	Incarnation                           uint64
	Version, Supports                     uint32
	Members                               []MemberView
	Removed                               []uint64
}

// Health is what the driver reports to peers, probes and metrics.
type Health struct {
	Unfit                 bool // the node should not lead
	SlowDisk, Silent      bool
	LowSpace, RefusesData bool
	Room                  int64         // bytes that can still be written safely
	NoQuorum              bool          // no leader was followed for longer than an election takes
	TransferAt            time.Duration // start of this leader's latest transfer, or 0
	Overdue               int           // sessions that should have expired long ago

	DiskLatency time.Duration // of the recent writes, or the age of the running one
	Demoted     bool          // it gave up leadership for being slow, and avoids it for a time
	Paused      bool          // its process was recently kept from running for much of the time
	CaughtUp    bool          // it has applied what was committed when it started or came back
	Stalled     bool          // it has a leader or is one, but applies no entries
	Lagging     bool          // it is stalled, far behind, or unable to forward requests
}

// Health returns the node's current health.
func (l *Loop) Health() Health {
	return Health{
		Unfit: l.unfit(), SlowDisk: l.disk.slow > 0, Silent: l.disk.silent,
		LowSpace: l.space.level >= spaceLow, RefusesData: l.space.level >= spaceNoData, Room: l.space.room(),
		NoQuorum: l.noQuorum(), TransferAt: l.members.transferAt, Overdue: l.leases.overdue,
		DiskLatency: l.diskLatency(), Demoted: l.demoted(), Paused: l.paused(),
		CaughtUp: l.caughtUp(), Stalled: l.progress.stalled, Lagging: l.progress.problem != "",
	}
}

func (l *Loop) noQuorum() bool { return l.peers.leaderlessTicks > 4*l.replica.ElectionTicks() }

// unhealthy returns what is wrong with the node itself, or "".
func (l *Loop) unhealthy() string {
	switch {
	case l.err != nil:
		return l.err.Error()
	case l.stopping:
		return "stopping"
	case l.disk.slow > 0:
		return fmt.Sprintf("disk: a write has not returned for %v", l.disk.slow.Round(10*time.Millisecond))
	case l.disk.silent:
		return "disk: a write took too long, and a probe write has not returned"
	case l.space.level >= spaceLow:
		return l.space.advice(l.space.watermark())
	}
	return ""
}

// Status returns the node's current status.
func (l *Loop) Status() Status {
	role, st := l.replica.Role(), l.State()
	s := Status{
		NodeID: l.cfg.ID, LeaderID: role.Leader, LeaderAddr: l.Member(role.Leader).ClientAddr, Term: role.Term, Role: "follower",
		Applied: st.Index(), Domain: st.Domain(), Incarnation: st.Incarnation(), Version: st.Version(),
		Epoch: st.Epoch(), LastNumber: st.LastNumber(), Revision: st.Revision(), Clock: st.Clock(), Calendar: st.Calendar(),
		Sessions: st.SessionCount(), Locks: st.LockCount(), Reason: l.unhealthy(),
	}
	if l.leading {
		s.Role = "leader"
	} else if role.Leader == 0 {
		s.Role = "candidate"
	}
	switch {
	case s.Reason != "":
	case l.progress.stalled && role.Elected:
		s.Reason = l.progress.problem
	case !l.leading && role.Elected:
		s.Reason = "starting: the log is being applied"
	case st.Index() == 0:
		s.Reason = "joining: the state has not been received yet"
	case role.Leader == 0 || l.noQuorum():
		s.Reason = "no leader is elected"
	case l.progress.problem != "":
		s.Reason = l.progress.problem
	case !l.caughtUp():
		s.Reason = "catching up with the leader"
	case l.belowLowestVersion():
		s.Reason = l.lowVersionReason()
	}
	s.Ready = s.Reason == ""
	return s
}

// Cluster returns the cluster as this node sees it.
func (l *Loop) Cluster() ClusterView {
	st, role := l.replica.State(), l.replica.Role()
	v := ClusterView{
		NodeID: l.cfg.ID, Leader: role.Leader, Term: role.Term, Applied: st.Index(), Commit: l.replica.Commit(),
		Domain: st.Domain(), Incarnation: st.Incarnation(), Version: st.Version(), Supports: st.Supports(),
	}
	var members []core.Member
	members, v.Removed = st.Members()
	progress := l.replica.Progress()
	for _, m := range members {
		out := MemberView{Member: m}
		if p, ok := progress[m.ID]; ok {
			out.Progress = &p
		}
		out.Supports = l.supports(m.ID)
		v.Members = append(v.Members, out)
	}
	return v
}

// PendingProposals returns the number of commands that are queued or in flight.
func (l *Loop) PendingProposals() int {
	pending := l.proposals.queued()
	for _, e := range l.proposals.inFlight {
		pending += len(e.items)
	}
	return pending
}
