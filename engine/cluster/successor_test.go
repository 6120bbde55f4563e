package cluster

import (
	"sync/atomic"
	"testing"

	"holdfast/internal/testkit/virtual"
)

func TestSilentLeaderIsLeftForItsSuccessor(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		addrs, leader := startWithLeader(t)
		var frozen atomic.Bool
		n := &lossyNet{swallows: func(c *lossyConn, _ []byte) bool { return c.addr == leader && frozen.Load() }}
		c := newClient(t, addrs, n.options(t))
		acquireAndRelease(t, c, "a")
		frozen.Store(true)
		n.swallowOpen()
		must[Member](t)(newClient(t, addrs, nil).TransferLeadership(t.Context(), "", 0, "test"))
		acquireAndRelease(t, c, "a")
		if n.silences.Load() != 0 {
			t.Error("the client waited for the silence limit")
		}
	})
}
