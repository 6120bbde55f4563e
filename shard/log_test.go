//go:build integration

package shard_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/logtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/virtual"
	"holdfast/shard"
)

func alwaysFail(context.Context, int, *holdfast.Grant) error { return errBroken }

// A shard that always failed left no trace.
func TestFailuresAreLoggedWithoutALogger(t *testing.T) {
	log := logtest.CaptureDefault(t)
	virtual.Test(t, func(t *testing.T) {
		a := newFixture(t, 4).start(testWorker{name: "a", work: alwaysFail})
		<-time.After(30 * time.Second)
		if count, last := a.Failures(); count != 12 || !errors.Is(last, errBroken) {
			t.Errorf("%d failures, the last is %v; want 3 of each shard", count, last)
		}
	})
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, `WARN msg="shard failed" group=orders`) {
		t.Errorf("the log has:\n%s", got)
	}
}

func TestClientsLoggerIsInherited(t *testing.T) {
	standard := logtest.CaptureDefault(t)
	inherited, clientLog := logtest.New()
	own, ownLog := logtest.New()
	for _, opts := range []shard.Options{{}, {Logger: own}} {
		virtual.Test(t, func(t *testing.T) {
			f := newFixture(t, 1)
			client := testutil.Must(cluster.Dial(t.Context(), f.addr, &cluster.Options{Logger: inherited, Dialer: virtual.NetDialer(t), Clock: virtual.Clock(t)}))(t)
			t.Cleanup(func() { _ = lockertest.Close(client) })
			awaitProblem(t, f.start(testWorker{name: "a", client: client, opts: opts, work: alwaysFail}), "resting")
		})
	}
	for _, log := range []string{clientLog.String(), ownLog.String()} {
		if strings.Count(log, "shard started") != 1 || strings.Count(log, "shard failed") != 1 || standard.String() != "" {
			t.Errorf("a log has:\n%s\nand the default logger:\n%s", log, standard)
		}
	}
}

func TestRevocationAndCloseAreNoFailures(t *testing.T) {
	log := logtest.CaptureDefault(t)
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 1)
		f.ttl = holdfast.DefaultTTL
		a := f.start(testWorker{name: "a"})
		f.awaitBalance("a")
		f.revoke(shard.Lock(group, 1, 0))
		f.expectLoads(f.ttl, 1)
		testutil.Check(t, a.client.Close(t.Context()))
		receive(t, a.done)
		if count, last := a.Failures(); count != 0 || last != nil {
			t.Errorf("%d failures, the last is %v", count, last)
		}
	})
	if got := log.String(); strings.Count(got, "shard lost") != 1 || strings.Contains(got, "shard failed") {
		t.Errorf("want a warning about the revocation only:\n%s", got)
	}
}

// The functions' contexts end only after the worker has left the group, so a function whose input
// stopped with Run's context was logged as failed at every shutdown.
func TestReturnAtAShutdownIsNoFailure(t *testing.T) {
	log := logtest.CaptureDefault(t)
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 4)
		input := make(chan struct{})
		a := f.start(testWorker{name: "a", work: func(context.Context, int, *holdfast.Grant) error {
			<-input
			return errBroken
		}})
		f.awaitBalance("a")
		a.cancel(nil)
		close(input)
		receive(t, a.done)
		if count, last := a.Failures(); count != 0 {
			t.Errorf("%d failures, the last is %v", count, last)
		}
	})
	if got := log.String(); got != "" {
		t.Errorf("the log has:\n%s", got)
	}
}
