//go:build integration

package shard_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/virtual"
	"holdfast/shard"
)

var errBroken = errors.New("broken")

type brokenGate struct{}

func (brokenGate) Arm(context.Context, fence.Token) error { return errBroken }

func TestFailingWorkerLeavesItsShareToTheOthers(t *testing.T) {
	for name, failing := range map[string]testWorker{
		"function": {work: func(context.Context, int, *holdfast.Grant) error { return errBroken }},
		"gate":     {opts: shard.Options{Gate: func(int) holdfast.Gate { return brokenGate{} }}},
		"liveness": {opts: shard.Options{Acquire: []holdfast.AcquireOption{holdfast.Alive(time.Millisecond, 1, func() error { return errBroken })}}},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			f := newFixture(t, 6)
			a := f.start(testWorker{name: "a"})
			f.start(testWorker{name: "b"})
			f.awaitBalance("a", "b")
			failing.name, failing.opts.Rest = "failing", time.Hour
			awaitProblem(t, f.start(failing), "resting after a failure")
			before := f.awaitBalance("a", "b")

			// Nothing is adopted within the test's TTL, so the failover cannot have waited.
			a.cancel(nil)
			if moves := f.awaitBalance("b") - before; moves != 3 {
				t.Errorf("%d shards moved, want only the leaver's 3", moves)
			}
		})
	}
}

// Nothing said that no worker ran the shard.
func TestUnarmedShardIsReportedWithoutALogger(t *testing.T) {
	var log strings.Builder
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
	virtual.Test(t, func(t *testing.T) {
		opts := shard.Options{Rest: time.Hour, Gate: func(int) holdfast.Gate { return brokenGate{} }}
		awaitProblem(t, newFixture(t, 1).start(testWorker{name: "a", opts: opts}), "resting after a failure")
	})
	if !strings.Contains(log.String(), "shard failed") || !strings.Contains(log.String(), "gate not armed") {
		t.Errorf("the log has %q", &log)
	}
}

func TestStandbyReplacesAFailingWorker(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 1)
		fail, cancel := context.WithCancel(t.Context())
		defer cancel()
		f.start(testWorker{name: "a", opts: shard.Options{Rest: time.Hour}, work: func(context.Context, int, *holdfast.Grant) error {
			<-fail.Done()
			return nil
		}})
		f.awaitBalance("a")
		b := f.start(testWorker{name: "b"})
		testwait.Until(t, "a standby", func() bool { return b.Check() == nil })
		f.wantOnlyCandidates()
		cancel()
		f.awaitBalance("b")
	})
}

// Shard 0 fails on every worker, which puts all of them to rest.
func TestRestingWorkerTakesOverOtherShards(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 2)
		w := testWorker{name: "a", opts: shard.Options{Rest: time.Hour}, work: func(ctx context.Context, index int, _ *holdfast.Grant) error {
			if index == 1 {
				<-ctx.Done()
			}
			return errBroken
		}}
		runs := func(name string, wantStarts int) func() bool {
			return func() bool {
				running, starts := f.state()
				return len(running) == 1 && running[1] == name && starts == wantStarts
			}
		}
		a := f.start(w)
		testwait.Until(t, "a to try both shards", runs("a", 2))
		// b is dealt shard 0, fails, and rests outside the group.
		w.name = "b"
		awaitProblem(t, f.start(w), "resting after a failure")
		a.cancel(nil)
		testwait.Until(t, "b to take over shard 1 alone", runs("b", 4))
	})
}

func TestRetriesSlowDown(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 1)
		const rest = 100 * time.Millisecond
		calls := make(chan time.Time, 100)
		f.start(testWorker{name: "a", opts: shard.Options{Rest: rest}, work: func(context.Context, int, *holdfast.Grant) error {
			calls <- time.Now()
			return errBroken
		}})
		last := receive(t, calls)
		for want := rest; want <= 16*rest; want *= 2 {
			next := receive(t, calls)
			gap := next.Sub(last)
			if gap < want || gap > want+300*time.Millisecond { // a worker reads the group at most every 250 ms
				t.Fatalf("a retry came after %v, want %v", gap, want)
			}
			last = next
		}
	})
}

func TestRevocation(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 3)
		lost := make(chan string, 100)
		f.ttl = 30 * time.Second
		f.start(testWorker{name: "a", opts: shard.Options{Rest: time.Millisecond}, work: func(ctx context.Context, _ int, _ *holdfast.Grant) error {
			<-ctx.Done()
			if l, ok := errors.AsType[*holdfast.Lost](context.Cause(ctx)); ok && l.Cause == holdfast.CauseRevoked {
				lost <- l.Lock
			}
			return nil
		}})
		f.awaitBalance("a")
		for lock, stops := range map[string]int{shard.Lock(group, 3, 1): 1, group + "/members": 3} {
			_, before := f.state()
			f.revoke(lock)
			for range stops {
				if got := receive(t, lost); got != lock {
					t.Fatalf("a function lost %q after %q was revoked", got, lock)
				}
			}
			testwait.Until(t, "the restarts", func() bool { _, starts := f.state(); return starts >= before+stops })
			if restarts := f.awaitBalance("a") - before; restarts != stops {
				t.Fatalf("revoking %q restarted %d shards, want %d", lock, restarts, stops)
			}
		}
	})
}

func TestPanicStopsTheOtherShardsAndContinues(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 4)
		trigger, cancel := context.WithCancel(t.Context())
		defer cancel()
		w := f.start(testWorker{name: "a", work: func(ctx context.Context, index int, _ *holdfast.Grant) error {
			if index == 2 {
				<-trigger.Done()
				panic(errBroken)
			}
			<-ctx.Done()
			return nil
		}})
		f.awaitBalance("a")
		cancel()
		receive(t, w.done)
		if running, _ := f.state(); w.panicked != errBroken || len(running) != 0 {
			t.Errorf("Run panicked with %v while %v were running", w.panicked, running)
		}
		f.expectNothingHeld()
	})
}

// wantOnlyCandidates checks that no monitor would take a worker's hold or wait for a stuck one.
func (f *fixture) wantOnlyCandidates() {
	var kinds []string
	for l, err := range f.admin.List(f.Context(), "", cluster.ListOptions{}) {
		testutil.Check(f, err)
		l = testutil.Must(f.admin.Get(f.Context(), l.Name, cluster.GetOptions{}))(f)
		for _, h := range l.Holders {
			kinds = append(kinds, h.Kind)
		}
		for _, w := range l.Queue {
			kinds = append(kinds, w.Kind)
		}
	}
	if len(kinds) < 3 || !slices.Equal(slices.Compact(kinds), []string{cluster.KindCandidate}) {
		f.Errorf("got the kinds %q", kinds)
	}
}
