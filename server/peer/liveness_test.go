package peer

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/driver/drivertest"
	"holdfast/internal/testkit/testwait"
)

func TestOnlyAMemberWhosePortIsGoneIsDown(t *testing.T) {
	var probes, down atomic.Uint64
	a := newNode(t, 1, func(c *Config, _ *Self) {
		c.Answer = func(Question) Answer { probes.Add(1); return Answer{Facts: Facts{ID: 1}} }
	})
	b := newNode(t, 2, func(c *Config, _ *Self) { c.Election = patience })
	events := b.Port.mu.events
	events.Down = down.Store
	b.Join(b.self, events)
	b.knows(map[uint64]string{1: a.addr()})
	connected := func() bool {
		b.Port.mu.Lock()
		defer b.Port.mu.Unlock()
		return b.Port.mu.taken[lineKey{1, prompt}] != nil
	}
	link := drivertest.NewProxy(t, b.addr())
	a.knows(map[uint64]string{2: link.Addr()})
	testwait.Until(t, "a connection and its round trip", func() bool { return connected() && a.RoundTrip(2) > 0 })

	link.Refuse()
	link.Reset()
	testwait.Until(t, "the probe", func() bool { return probes.Load() > 0 && !connected() })
	if down.Load() != 0 {
		t.Fatal("a reset connection was taken for the end of the member")
	}
	link.Restore()
	testwait.Until(t, "a new connection", connected)
	a.Close()
	testwait.Until(t, "the report", func() bool { return down.Load() == 1 })
}

func TestBacklogKeepsTheOrder(t *testing.T) {
	a, b := newNode(t, 1, func(c *Config, _ *Self) { c.Election = time.Minute }), newNode(t, 2)
	link := drivertest.NewProxy(t, b.addr())
	a.knows(map[uint64]string{2: link.Addr()})
	a.reaches(2)
	link.Cut()
	const count = 240 // more than the sockets hold
	data := bytes.Repeat([]byte("0123456789"), 10_000)
	for i := range uint64(count) {
		if a.Send(message(1, 2, raftpb.MsgApp, i, data)); i == count*3/4 {
			link.Restore()
		}
	}
	testwait.Until(t, "all messages", func() bool { return len(b.messages()) == count })
	for i, m := range b.messages() {
		if m.Raft.GetIndex() != uint64(i) || !bytes.Equal(m.Raft.GetEntries()[0].GetData(), data) {
			t.Fatalf("message %d is damaged or out of order", i)
		}
	}
}
