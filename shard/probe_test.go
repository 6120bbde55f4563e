//go:build integration

package shard_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/fence"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/virtual"
	"holdfast/shard"
)

// A program may close what Options.Gate uses when Run has returned.
func TestRunWaitsForItsProbe(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var slow, probing atomic.Bool
		d := newDatabase(t, 1, refused)
		l := &link{db: d}
		l.cut()
		gate := func(index int) holdfast.Gate {
			if slow.Load() {
				probing.Store(true)
				defer probing.Store(false)
				<-time.After(5 * time.Second)
			}
			return linkedGate{l, index}
		}
		a := d.start(testWorker{name: "a", opts: shard.Options{Gate: gate, Logger: slog.New(slog.DiscardHandler)}})
		d.expectLoads(time.Second)
		slow.Store(true)
		testwait.Until(t, "a probe", probing.Load)
		a.cancel(nil)
		receive(t, a.done)
		if probing.Load() {
			t.Error("Run returned during a probe")
		}
	})
}

// The gate of its own shard answers every probe, which says nothing about the others.
func TestWorkerThatReachesOneGateDisturbsTheOthersOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := newDatabase(t, 4, refused)
		b := d.connect("b", 3, nil)
		d.expectLoads(10*time.Second, 1)
		d.connect("a", 0, nil)
		before := d.expectLoads(30*time.Second, 1, 3)
		b.attempts.Store(0)
		if starts := d.expectLoads(time.Minute, 1, 3); starts != before || b.attempts.Load() == 0 {
			t.Errorf("%d healthy shards were started again, in %d attempts", starts-before, b.attempts.Load())
		}
	})
}

type openGate struct{}

func (openGate) Arm(context.Context, fence.Token) error { return nil }

func TestProbeCoversEveryGateOfAShard(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := newDatabase(t, 4, refused)
		d.connect("a", 0, nil)
		b := &link{db: d}
		d.start(testWorker{name: "b", work: b.query, opts: shard.Options{
			Acquire: []holdfast.AcquireOption{holdfast.Arm(openGate{})},
			Gate:    func(index int) holdfast.Gate { return linkedGate{b, index} },
			Logger:  slog.New(slog.DiscardHandler),
		}})
		before := d.awaitBalance("a", "b")
		b.cut()
		if moves := d.expectLoads(time.Minute, 4) - before; moves != 2 {
			t.Errorf("%d shards were started, want only the 2 of the worker that was cut off", moves)
		}
	})
}
