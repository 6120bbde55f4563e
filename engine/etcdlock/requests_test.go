//go:build integration

package etcdlock

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/lockertest"
)

// open starts a session on the shared cluster that nobody keeps alive.
func open(t *testing.T) *session {
	t.Helper()
	return openOn(t, dial(t, shared.cluster.Endpoints()))
}

// openOn is open with a client of any cluster.
func openOn(t *testing.T, c *clientv3.Client) *session {
	t.Helper()
	d, err := newDriver(c, testPrefix)
	if err != nil {
		t.Fatal(err)
	}
	x, err := d.Open(t.Context(), driver.OpenRequest{TTL: time.Minute, Label: t.Name()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := x.End(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return x.(*session)
}

// TestLateCopies: a copy of a request that arrives at etcd after the request was
// cancelled, given back or followed by others enters nothing.
func TestLateCopies(t *testing.T) {
	t.Parallel()
	x, ctx := open(t), t.Context()
	late := func(req driver.AcquireRequest, after string) {
		t.Helper()
		if _, _, err := x.enter(ctx, req, x.place(req.Lock, req.ID), true); err == nil || err.Outcome != driver.No {
			t.Errorf("a copy that comes after %s: %v, want outcome no", after, err)
		}
		if n := len(shared.requests(t, req.Lock)); n != 0 {
			t.Errorf("a copy that comes after %s left %d keys", after, n)
		}
	}
	for n := uint64(1); n <= 3; n++ {
		for _, try := range []bool{false, true} {
			lane := uint32(0)
			if try {
				lane = 1
			}
			req := driver.AcquireRequest{ID: driver.RequestID{Lane: lane, N: 3*n + 1}, Lock: t.Name(), Try: try}
			if _, err := x.Acquire(ctx, req); err != nil {
				t.Fatal(err)
			}
			if err := x.Cancel(ctx, req.ID); err != nil {
				t.Fatal(err)
			}
			late(req, "the cancel")
			old := req
			req.ID.N++
			g, err := x.Acquire(ctx, req)
			if err != nil {
				t.Fatal(err)
			}
			if err := x.Release(ctx, driver.ReleaseRequest{Grant: g.ID}); err != nil {
				t.Fatal(err)
			}
			late(req, "the release")
			late(old, "a later request")
		}
	}
	if n := len(shared.keys(t, x.prefix+"session/")); n == 0 {
		t.Error("no mark: the test tests nothing")
	}
	lane, _ := x.lane(0)
	if n := len(shared.keys(t, lane)); n != 1 {
		t.Errorf("a lane has %d marks, want 1 whatever it carried", n)
	}
}

// TestBusyTryStaysBusy: a copy of a try that was refused does not take the lock
// later, when nobody expects it.
func TestBusyTryStaysBusy(t *testing.T) {
	t.Parallel()
	x, y, ctx := open(t), open(t), t.Context()
	first := driver.AcquireRequest{ID: driver.RequestID{N: 1}, Lock: t.Name()}
	g, err := x.Acquire(ctx, first)
	if err != nil {
		t.Fatal(err)
	}
	try := driver.AcquireRequest{ID: driver.RequestID{N: 1}, Lock: t.Name(), Try: true}
	if _, err := y.Acquire(ctx, try); driver.KindOf(err) != driver.Busy {
		t.Fatalf("try of a held lock: %v, want busy", err)
	}
	if err := x.Release(ctx, driver.ReleaseRequest{Grant: g.ID}); err != nil {
		t.Fatal(err)
	}
	if _, err := y.Acquire(ctx, try); driver.KindOf(err) != driver.Busy || driver.OutcomeOf(err) != driver.No {
		t.Errorf("the same try again: %v, want the same answer", err)
	}
	if n := len(shared.requests(t, t.Name())); n != 0 {
		t.Errorf("%d keys are left", n)
	}
}

// TestWaiterLearnsOfItsEnd: a waiter whose lease ends is told by etcd, and not by
// a keepalive or a look now and then: there are none here.
func TestWaiterLearnsOfItsEnd(t *testing.T) {
	t.Parallel()
	x, y, ctx := open(t), open(t), t.Context()
	if _, err := x.Acquire(ctx, driver.AcquireRequest{ID: driver.RequestID{N: 1}, Lock: t.Name()}); err != nil {
		t.Fatal(err)
	}
	queued, answer := make(chan struct{}, 1), make(chan error, 1)
	go func() {
		_, err := y.Acquire(ctx, driver.AcquireRequest{
			ID: driver.RequestID{N: 1}, Lock: t.Name(), Queued: func() { queued <- struct{}{} },
		})
		answer <- err
	}()
	<-queued
	if _, err := shared.client.Revoke(ctx, y.lease); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-answer:
		if driver.KindOf(err) != driver.SessionLost {
			t.Errorf("the waiter got %v, want session-lost", err)
		}
	case <-time.After(30 * time.Second): // half the TTL
		t.Error("the waiter was not told that its session has ended")
	}
}

// TestCasebookC43_KeysOfOthers: what other programs keep under names that begin
// like a lock's is in nobody's way.
func TestCasebookC43_KeysOfOthers(t *testing.T) {
	t.Parallel()
	x, ctx := open(t), t.Context()
	lock := t.Name() + "/path"
	for _, key := range []string{lock, lock + "/1", testPrefix + lock + "/1", testPrefix + "lock/" + lock + "/1", x.queue(lock+"/1") + "1"} {
		if _, err := shared.client.Put(ctx, key, "{}"); err != nil {
			t.Fatal(err)
		}
		defer shared.client.Delete(context.Background(), key)
	}
	if _, err := x.Acquire(ctx, driver.AcquireRequest{ID: driver.RequestID{N: 1}, Lock: lock, Try: true}); err != nil {
		t.Error(err)
	}
}

// TestDeletedKey: who deletes a holder's key takes the lock from it, and the
// holder is told.
func TestDeletedKey(t *testing.T) {
	t.Parallel()
	l, err := New(dial(t, shared.cluster.Endpoints()), testPrefix, &holdfast.Options{TTL: 30 * time.Second, KeepaliveInterval: 100 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer lockertest.Close(l)
	other, err := l.Acquire(t.Context(), t.Name()+".other")
	if err != nil {
		t.Fatal(err)
	}
	g, err := l.Acquire(t.Context(), t.Name())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := shared.client.Delete(t.Context(), string(shared.requests(t, t.Name())[0].Key)); err != nil {
		t.Fatal(err)
	}
	select {
	case <-g.Context().Done():
		if c := g.Cause(); c == nil || c.Cause != holdfast.CauseRevoked {
			t.Errorf("lost by %v, want revoked", c)
		}
	case <-time.After(time.Minute):
		t.Error("the holder was not told")
	}
	if other.State() == holdfast.StateLost {
		t.Errorf("another grant of the session was lost: %v", other.Cause())
	}
}

// TestCasebookC62_HandleOrError: an acquire that is cancelled at any moment
// returns a handle or an error, leaves nothing behind, and tokens rise.
func TestCasebookC62_HandleOrError(t *testing.T) {
	t.Parallel()
	rounds := 50
	if os.Getenv("HOLDFAST_SOAK") != "" {
		rounds = 1000
	}
	client := dial(t, shared.cluster.Endpoints())
	newLocker := func() *holdfast.FencedLocker {
		l, err := New(client, testPrefix, &holdfast.Options{TTL: 30 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	a, b := newLocker(), newLocker()
	got, last := 0, uint64(0)
	for range rounds {
		began := time.Now()
		held, err := b.Acquire(t.Context(), t.Name())
		if err != nil {
			t.Fatal(err)
		}
		if n := held.Token().Number; n <= last {
			t.Fatalf("token %d after %d", n, last)
		}
		last = held.Token().Number
		released, took := make(chan error, 1), time.Since(began)
		time.AfterFunc(rand.N(took), func() { released <- held.Release(context.Background()) })
		ctx, cancel := context.WithTimeout(t.Context(), rand.N(8*took))
		g, err := a.Acquire(ctx, t.Name())
		cancel()
		switch {
		case (g == nil) == (err == nil):
			t.Fatalf("neither or both: %v, %v", g, err)
		case err != nil && !errors.Is(err, context.DeadlineExceeded):
			t.Fatal(err)
		case g != nil:
			got++
			if n := g.Token().Number; n <= last {
				t.Fatalf("token %d after %d", n, last)
			}
			last = g.Token().Number
			if err := g.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if err := <-released; err != nil {
			t.Fatal(err)
		}
	}
	if got == 0 || got == rounds {
		t.Errorf("%d of %d were granted: the test tests nothing", got, rounds)
	}
	for _, l := range []*holdfast.FencedLocker{a, b} {
		if err := l.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
	if n := len(shared.requests(t, t.Name())); n != 0 {
		t.Errorf("%d keys are left", n)
	}
}

// TestWrongUse: what New and a session cannot work with is refused.
func TestWrongUse(t *testing.T) {
	for _, prefix := range []string{"", "/", "locks"} {
		if _, err := New(shared.client, prefix, nil); !errors.Is(err, holdfast.ErrInvalid) {
			t.Errorf("prefix %q: %v, want ErrInvalid", prefix, err)
		}
	}
	if _, err := New(nil, testPrefix, nil); !errors.Is(err, holdfast.ErrInvalid) {
		t.Errorf("no client: %v, want ErrInvalid", err)
	}
	if _, err := shared.client.Put(t.Context(), "strange/lineage", "33"); err != nil {
		t.Fatal(err)
	}
	d, err := newDriver(shared.client, "strange/")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.Open(t.Context(), driver.OpenRequest{TTL: time.Minute}); driver.KindOf(err) != driver.Invalid {
		t.Errorf("a lineage that somebody else wrote: %v, want invalid", err)
	}
}

// TestDeletedSession: who deletes what is below a session's name, as after a
// restore, ends it, though its lease is there.
func TestDeletedSession(t *testing.T) {
	t.Parallel()
	x, ctx := open(t), t.Context()
	if _, err := x.Acquire(ctx, driver.AcquireRequest{ID: driver.RequestID{N: 1}, Lock: t.Name()}); err != nil {
		t.Fatal(err)
	}
	if _, err := x.Keepalive(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := shared.client.Delete(ctx, fmt.Sprintf("%ssession/%016x/", testPrefix, x.lease), clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	if _, err := x.Keepalive(ctx); driver.KindOf(err) != driver.SessionLost {
		t.Errorf("keepalive: %v, want session-lost", err)
	}
}
