//go:build integration

package shard_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/internal/testkit/faultproxy"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/virtual"
	"holdfast/shard"
)

// A markGate remembers the token with which it was last armed for each lock.
type markGate struct{ marks sync.Map }

func (g *markGate) Arm(_ context.Context, t fence.Token) error {
	g.marks.Store(t.Lock, t)
	return nil
}

func (g *markGate) armedWith(t fence.Token) bool {
	mark, _ := g.marks.Load(t.Lock)
	return mark == t
}

// joinIdly adds a member that renews its session but never requests a shard.
func (f *fixture) joinIdly() {
	testutil.Must(f.dial("").Acquire(f.Context(), group+"/members", cluster.AcquireOptions{Limit: uint32(f.count)}, holdfast.UntilClose()))(f)
}

// A worker gets a shard by the plan, by adoption, by a handover, or again after a loss.
// In each case that shard's own gate, and the options of Acquire, must apply before its
// function starts. Adopted shards are acquired with a try, and not by queuing.
func TestGateIsArmedHoweverAShardIsAcquired(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 4)
		f.ttl = 6 * time.Second
		var gates [4]markGate
		var common markGate
		w := testWorker{name: "a", opts: shard.Options{
			Gate:    func(index int) holdfast.Gate { return &gates[index] },
			Acquire: []holdfast.AcquireOption{holdfast.Arm(&common)},
		}}
		w.work = func(ctx context.Context, index int, grant *holdfast.Grant) error {
			if own, all := gates[index].armedWith(grant.Token()), common.armedWith(grant.Token()); !own || !all {
				t.Errorf("shard %d started; its gate is armed: %t, the gate in Options.Acquire: %t", index, own, all)
			}
			return untilCancelled(ctx, index, grant)
		}
		f.joinIdly()
		a := f.start(w)
		before := f.awaitBalance("a") // two by the plan, two by adoption
		<-time.After(f.ttl)
		for index, owner := range a.Owners() {
			if string(owner.Value) != "a" {
				t.Errorf("shard %d has the value %q", index, owner.Value)
			}
		}
		f.revoke(shard.Lock(group, 4, 0))
		if <-time.After(2 * f.ttl); f.awaitBalance("a") == before {
			t.Error("the revoked shard was not started again")
		}
		w.name = "b"
		f.start(w)
		a.cancel(nil)
		f.awaitBalance("b")
	})
}

func TestAdoptedShardDoesNotStartIfItsGateFails(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 2)
		f.ttl = 6 * time.Second
		f.joinIdly() // the plan gives it shard 0
		var working markGate
		f.start(testWorker{name: "a", opts: shard.Options{Rest: time.Hour, Gate: func(index int) holdfast.Gate {
			if index == 0 {
				return brokenGate{}
			}
			return &working
		}}})
		<-time.After(2 * f.ttl)
		if running, starts := f.state(); starts != 1 || running[1] != "a" {
			t.Errorf("%d functions were started and %v are running, want only that of shard 1", starts, running)
		}
	})
}

// A revoked member keeps its permit until it releases it. If it is stuck, its share must
// not wait for adoption, which would take a third of the fixture's TTL of an hour.
func TestRevokedMemberLosesItsShareAtOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 2)
		f.joinIdly()
		permit := testutil.Must(f.admin.Get(t.Context(), group+"/members", cluster.GetOptions{}))(t).Holders[0]
		f.start(testWorker{name: "a"})
		<-time.After(time.Second)
		if running, _ := f.state(); len(running) != 1 {
			t.Fatalf("%v are running, want one shard", running)
		}
		testutil.Must(f.admin.Revoke(t.Context(), group+"/members", permit.Grant, cluster.RevokeOptions{By: "test"}))(t)
		f.awaitBalance("a")
	})
}

// A worker that leaves by itself lets its functions run while it releases its permit. One
// that has lost the permit must not wait for that, however slow the service is.
func TestLostPermitStopsTheFunctionsBeforeItsRelease(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 2)
		proxy := virtual.Proxy(t, faultproxy.Config{Target: f.addr})
		f.addr, f.ttl = proxy.Addr(), 6*time.Second
		a := f.start(testWorker{name: "a"})
		f.awaitBalance("a")
		proxy.Delay(faultproxy.ToServer, 200*time.Millisecond)
		defer proxy.Restore()
		f.revoke(group + "/members")
		for end := time.Now().Add(f.ttl); !errors.Is(a.Check(), holdfast.ErrLost); <-time.After(5 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("the worker has not noticed the revocation: %v", a.Check())
			}
		}
		synctest.Wait()
		if running, _ := f.state(); len(running) > 0 {
			t.Errorf("%v are still running", running)
		}
	})
}

func TestCloseKeepsAShardUntilItsFunctionReturns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, 1)
		f.ttl = 15 * time.Second
		other := f.dial("")
		tried := make(chan error, 1)
		a := f.start(testWorker{name: "a", work: func(ctx context.Context, _ int, g *holdfast.Grant) error {
			<-ctx.Done()
			<-time.After(time.Minute) // Close has returned, and the TTL has passed
			_, err := other.Locker().TryAcquire(t.Context(), g.Lock())
			tried <- err
			return nil
		}})
		f.awaitBalance("a")
		testutil.Check(t, a.client.Close(t.Context()))
		f.start(testWorker{name: "b"}) // the fixture fails if it starts beside the function
		if err := <-tried; !errors.Is(err, holdfast.ErrBusy) {
			t.Errorf("another host's try got %v", err)
		}
		receive(t, a.done)
		f.awaitBalance("b")
	})
}
