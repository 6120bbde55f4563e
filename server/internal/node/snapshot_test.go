package node

import (
	"fmt"
	"testing"
	"time"

	"holdfast/server/core"
)

// TestSnapshotsOfNothing: a snapshot is of entries that were applied since the
// newest one. Bytes alone are no reason: they may have been logged and not be
// applied yet, and a second snapshot of one index is refused by the log.
func TestSnapshotsOfNothing(t *testing.T) {
	cfg := Config{SnapshotEntries: 1000, SnapshotBytes: 1}
	for _, c := range []struct {
		entries, bytes uint64
		due            bool
	}{{0, 0, false}, {0, 1, false}, {0, 1 << 40, false}, {1, 0, false}, {1, 1, true}, {1000, 0, true}} {
		if got := cfg.snapshotDue(c.entries, c.bytes); got != c.due {
			t.Errorf("%d entries, %d bytes: %v, want %v", c.entries, c.bytes, got, c.due)
		}
	}
	n := startTestNode(t, func(c *Config) { c.SnapshotEntries, c.SnapshotBytes = 1<<40, 1 })
	a := n.open("a", time.Minute)
	for i := range uint64(50) {
		g := n.granted(n.acquire(a, 0, i+1, fmt.Sprint("l", i)))
		n.do(core.Release{Session: a, Grant: g.Number})
	}
	n.restart()
	if p := n.keepalive(a); p.Err != nil {
		t.Error(p.Err)
	}
}

// A snapshot of its own that a received one has overtaken is dropped: the store
// would take it for a fault, and the node would end.
func TestOwnSnapshotThatIsOvertaken(t *testing.T) {
	var l *loop
	n := startTestNode(t, func(c *Config) { c.hooks.loop = func(x *loop) { l = x } })
	n.open("a", time.Hour)
	err := n.View(t.Context(), true, func(Reading) { // on the loop
		snap, err := l.m.View().Encode()
		if err != nil {
			t.Fatal(err)
		}
		l.net.received = snap.GetMetadata().GetIndex()
		l.snapshot.busy, l.snapshot.encoded = true, make(chan encodedSnapshot, 1)
		l.snapshot.encoded <- encodedSnapshot{snap: snap}
		jobs := len(l.outstanding)
		l.takeSnapshot()
		if l.snapshot.busy || len(l.outstanding) != jobs {
			t.Errorf("it went to the disk: busy %v, %d jobs more", l.snapshot.busy, len(l.outstanding)-jobs)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}
