package nodeloop

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/state/core"
	"holdfast/internal/state/replica"
)

// newFoundedCluster returns three members at version 1. The third one is down.
func newFoundedCluster(t *testing.T) *testCluster {
	cryptotest.SetGlobalRandom(t, 1)
	c := &testCluster{lost: func(from, to uint64) bool { return from == 3 || to == 3 }, sent: map[raftpb.MessageType]int{}}
	for id := uint64(1); id <= 3; id++ {
		c.nodes = append(c.nodes, newTestMemberAt(t, id, 3, 1))
	}
	return c
}

// tick lets the members that are up tick n times.
func (c *testCluster) tick(n int) {
	for range n {
		c.nodes[0].Tick()
		c.nodes[1].Tick()
		c.run(c.nodes[0].cfg.Tick)
	}
}

func (c *testCluster) wantReadyAtLowestVersion(t *testing.T) {
	t.Helper()
	for _, n := range c.nodes[:2] {
		if s := n.Status(); !s.Ready || s.Version != core.LowestVersion {
			t.Errorf("member %d: %+v", s.NodeID, s)
		}
	}
}

func TestNotReadyBelowTheLowestVersion(t *testing.T) {
	c := newFoundedCluster(t)
	leader := c.nodes[0]
	// The leader's first entry has no data. The one that raises the version is held back.
	c.drops = func(m replica.Message) bool {
		return slices.ContainsFunc(m.GetEntries(), func(e *raftpb.Entry) bool { return len(e.GetData()) > 0 })
	}
	leader.replica.Campaign()
	c.run(0)
	c.run(commitDelay)
	if s := leader.Status(); s.Role != "leader" || s.Ready || !strings.Contains(s.Reason, "from 1 to 10") {
		t.Fatalf("before the version is applied: %+v", s)
	}
	if !leader.HasCommands() {
		t.Error("the leader waits for a tick or for the third member")
	}
	if _, retried := errors.AsType[*NotLeaderError](leader.try(core.Put{Lock: "a"}).Err); !retried {
		t.Error("a command was not refused with an error that clients retry")
	}

	c.drops = nil
	c.tick(ElectionTicks)
	c.wantReadyAtLowestVersion(t)
}
