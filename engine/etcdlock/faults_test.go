//go:build integration

package etcdlock

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"holdfast"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testwait"
)

// steady are the options of a client that outlives whatever a test does to
// etcd, and hears from it often.
func steady(pulses chan<- error) *holdfast.Options {
	return &holdfast.Options{
		TTL: 2 * time.Minute, KeepaliveInterval: 100 * time.Millisecond, CallTimeout: 2 * time.Second,
		OpenTimeout: time.Minute, OnPulse: func(p holdfast.PulseInfo) { pulses <- p.Err },
	}
}

// answered waits until two keepalives that left from now on were answered.
func answered(t *testing.T, pulses <-chan error) {
	t.Helper()
	end := time.After(time.Minute)
	for good := 0; good < 3; { // the first may have left before
		select {
		case err := <-pulses:
			if err == nil {
				good++
			}
		case <-end:
			t.Fatal("no keepalive was answered for a minute")
		}
	}
}

func (w *world) locker(t *testing.T, o *holdfast.Options) *holdfast.FencedLocker {
	t.Helper()
	l, err := New(dial(t, w.cluster.Endpoints()), testPrefix, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := lockertest.Close(l); err != nil {
			t.Error(err)
		}
	})
	return l
}

func mustAcquire(t *testing.T, l *holdfast.FencedLocker, lock string) *holdfast.Grant {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	g, err := l.Acquire(ctx, lock)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// TestBrokenLines: while connections are reset, swallowed and refused at random,
// nobody is let in beside a holder, and nothing is left behind.
func TestBrokenLines(t *testing.T) {
	t.Parallel()
	var ledger drivertest.Ledger
	var workers, breakers sync.WaitGroup
	over := make(chan struct{})
	for i := range 4 {
		var proxies []*drivertest.Proxy
		var endpoints []string
		for _, e := range shared.cluster.Endpoints() {
			p := drivertest.NewProxy(t, e)
			proxies, endpoints = append(proxies, p), append(endpoints, p.Addr())
		}
		l, err := New(dial(t, endpoints), testPrefix, &holdfast.Options{TTL: 6 * time.Second, OpenTimeout: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		breakers.Go(func() {
			for {
				p := proxies[rand.N(len(proxies))]
				damage := []func(){p.Reset, p.Cut, p.Refuse, func() { p.Stall(drivertest.ToClient) }}[rand.N(4)]
				for _, do := range []func(){damage, p.Restore} {
					do()
					select {
					case <-time.After(rand.N(300 * time.Millisecond)):
					case <-over:
						p.Restore()
						return
					}
				}
			}
		})
		workers.Go(func() {
			defer l.Close(context.Background())
			name := fmt.Sprint("worker", i)
			for range 10 {
				err := l.Run(t.Context(), t.Name(), func(_ context.Context, g *holdfast.Grant) error {
					ledger.Enter(name, g.Token())
					defer ledger.Leave(name)
					return ledger.Write(name, g.Token())
				})
				switch {
				case err == nil, errors.Is(err, holdfast.ErrLost), errors.Is(err, holdfast.ErrSessionLost),
					errors.Is(err, holdfast.ErrReleasePending), errors.Is(err, holdfast.ErrUnavailable):
				default:
					t.Error(err)
				}
			}
		})
	}
	workers.Wait()
	close(over)
	breakers.Wait()
	wrongs, writes, _ := ledger.Verdict()
	for _, wrong := range wrongs {
		t.Error(wrong)
	}
	if writes < 20 {
		t.Errorf("%d of 40 writes were made: the test tests nothing", writes)
	}
	testwait.Until(t, "an empty queue", func() bool { return len(shared.requests(t, t.Name())) == 0 })
}

// withRights starts a cluster with authentication, in which the role "locks" may
// read and write the locks, and returns how to log in: as root, as locker, who has
// the role, or as stranger, who has none.
func withRights(t *testing.T, flags ...string) (as func(user string, options ...grpc.DialOption) *clientv3.Client) {
	t.Helper()
	w, ctx := newWorld(t, append(flags, "--bcrypt-cost", "4")...), t.Context()
	do := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	c := w.client
	for _, user := range []string{"root", "locker", "stranger"} {
		_, err := c.UserAdd(ctx, user, "secret")
		do("add "+user, err)
	}
	_, err := c.UserGrantRole(ctx, "root", "root")
	do("root's role", err)
	_, err = c.RoleAdd(ctx, "locks")
	do("add a role", err)
	do("give it the prefix", allow(ctx, c))
	_, err = c.UserGrantRole(ctx, "locker", "locks")
	do("give the user the role", err)
	_, err = c.AuthEnable(ctx)
	do("turn authentication on", err)
	return func(user string, options ...grpc.DialOption) *clientv3.Client {
		client, err := clientv3.New(clientv3.Config{Endpoints: w.cluster.Endpoints(), Username: user, Password: "secret", Logger: zap.NewNop(), DialOptions: options})
		do("log in", err)
		t.Cleanup(func() { _ = client.Close() })
		return client
	}
}

// allow gives the role "locks" its permission.
func allow(ctx context.Context, c *clientv3.Client) error {
	_, err := c.RoleGrantPermission(ctx, "locks", testPrefix, clientv3.GetPrefixRangeEnd(testPrefix), clientv3.PermissionType(clientv3.PermReadWrite))
	return err
}

// TestRights: with authentication, a role for the prefix is enough, and without
// it the locker says that it is denied.
func TestRights(t *testing.T) {
	t.Parallel()
	login, ctx := withRights(t), t.Context()
	do := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	as := func(user string) *holdfast.FencedLocker {
		pulses := make(chan error, 10_000)
		l, err := New(login(user), testPrefix, steady(pulses))
		do("locker", err)
		return l
	}
	holder, waiter := as("locker"), as("locker")
	g := mustAcquire(t, holder, "lock")
	queued, done := make(chan struct{}, 1), make(chan error, 1)
	go func() {
		g, err := waiter.Acquire(ctx, "lock", holdfast.Queued(queued))
		if err == nil {
			err = g.Release(ctx)
		}
		done <- err
	}()
	<-queued
	select {
	case <-g.Contended(): // so keepalives are answered
	case <-time.After(time.Minute):
		t.Error("the holder was not told that somebody waits")
	}
	do("release", g.Release(ctx))
	do("the waiter", <-done)
	do("close", holder.Close(ctx))
	do("close", waiter.Close(ctx))
	if _, err := as("stranger").Acquire(ctx, "lock"); !errors.Is(err, holdfast.ErrDenied) {
		t.Errorf("a user without the role: %v, want ErrDenied", err)
	}
}

// TestDeniedForAMoment: a waiter that is refused while its key stands in the queue
// is not told that it asked for nothing, and gets the lock when it may ask again.
func TestDeniedForAMoment(t *testing.T) {
	t.Parallel()
	login, ctx := withRights(t), t.Context()
	root := login("root")
	x, y := openOn(t, root), openOn(t, login("locker"))
	g, err := x.Acquire(ctx, driver.AcquireRequest{ID: driver.RequestID{N: 1}, Lock: "lock"})
	if err != nil {
		t.Fatal(err)
	}
	queued, answer := make(chan struct{}, 10), make(chan error, 1)
	req := driver.AcquireRequest{ID: driver.RequestID{N: 1}, Lock: "lock", Queued: func() { queued <- struct{}{} }}
	go func() {
		_, err := y.Acquire(ctx, req)
		answer <- err
	}()
	<-queued
	if _, err := root.RoleRevokePermission(ctx, "locks", testPrefix, clientv3.GetPrefixRangeEnd(testPrefix)); err != nil {
		t.Fatal(err)
	}
	if err := x.Release(ctx, driver.ReleaseRequest{Grant: g.ID}); err != nil {
		t.Fatal(err)
	}
	if err := <-answer; err == nil || driver.OutcomeOf(err) != driver.Unknown {
		t.Errorf("a waiter without permission: %v, want an error with outcome unknown", err)
	}
	if err := allow(ctx, root); err != nil {
		t.Fatal(err)
	}
	if _, err := y.Acquire(ctx, req); err != nil {
		t.Errorf("the same request, with permission again: %v", err)
	}
}

// TestRestored: a session whose lease is in the data that etcd was set back to
// does not live on, for its grants of since then are forgotten.
func TestRestored(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	pulses := make(chan error, 10_000)
	l := w.locker(t, steady(pulses))
	old := mustAcquire(t, l, "old")
	var late *holdfast.Grant
	w.cluster.Rewind(t, func() {
		late = mustAcquire(t, l, "late")
		answered(t, pulses)
		if old.State() != holdfast.StateHeld {
			t.Errorf("a restart of all made the grant %v: %v", old.State(), old.Cause())
		}
	})
	if n := len(w.requests(t, "old")); n != 1 {
		t.Errorf("the old grant has %d keys: the test tests nothing", n)
	}
	for _, g := range []*holdfast.Grant{old, late} {
		select {
		case <-g.Context().Done():
			if c := g.Cause(); c == nil || c.Cause != holdfast.CauseSessionEnded {
				t.Errorf("%s: lost by %v, want session-ended", g.Lock(), c)
			}
		case <-time.After(time.Minute):
			t.Errorf("%s is still held, and etcd forgot what came before", g.Lock())
		}
	}
}

// full raises, or ends, the alarm with which etcd says that it is out of space.
func (w *world) full(t *testing.T, action etcdserverpb.AlarmRequest_AlarmAction) {
	t.Helper()
	req := &etcdserverpb.AlarmRequest{Action: action, Alarm: etcdserverpb.AlarmType_NOSPACE}
	if _, err := etcdserverpb.NewMaintenanceClient(w.client.ActiveConnection()).Alarm(t.Context(), req); err != nil {
		t.Fatal(err)
	}
}

// TestOutOfSpace: while etcd takes no new keys, the queue goes on: who does not
// want to wait any more leaves it, and who asks again keeps the place. A cancel
// that cannot keep a late copy from being entered says so.
//
// A full etcd refuses any transaction that has a put in any branch.
func TestOutOfSpace(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), t.Context()
	holder, quitter, next := openOn(t, w.client), openOn(t, w.client), openOn(t, w.client)
	req := driver.AcquireRequest{ID: driver.RequestID{N: 1}, Lock: "lock"}
	g, err := holder.Acquire(ctx, req)
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range []*session{quitter, next} { // each gives its call up when it stands in the queue
		ctx, cancel := context.WithCancel(ctx)
		waits := req
		waits.Queued = cancel
		if _, err := x.Acquire(ctx, waits); driver.OutcomeOf(err) != driver.Unknown {
			t.Fatalf("a call that was given up: %v, want outcome unknown", err)
		}
	}
	w.full(t, etcdserverpb.AlarmRequest_ACTIVATE)
	if err := quitter.Cancel(ctx, req.ID); err != nil {
		t.Errorf("cancel: %v", err)
	}
	if err := holder.Release(ctx, driver.ReleaseRequest{Grant: g.ID}); err != nil {
		t.Errorf("release: %v", err)
	}
	if n := len(w.requests(t, req.Lock)); n != 1 {
		t.Errorf("%d keys in the queue, want the next one's", n)
	}
	soon, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if _, err := next.Acquire(soon, req); err != nil {
		t.Errorf("the next one: %v", err)
	}

	unseen := driver.AcquireRequest{ID: driver.RequestID{N: 2}, Lock: "another"}
	if _, err := quitter.Acquire(ctx, unseen); driver.KindOf(err) != driver.Overloaded {
		t.Errorf("a new request: %v, want overloaded", err)
	}
	if err := quitter.Cancel(ctx, unseen.ID); driver.KindOf(err) != driver.Overloaded || driver.OutcomeOf(err) != driver.Unknown {
		t.Errorf("the cancel of a request that etcd has not seen: %v, want overloaded and outcome unknown", err)
	}
	w.full(t, etcdserverpb.AlarmRequest_DEACTIVATE)
	if err := quitter.Cancel(ctx, unseen.ID); err != nil {
		t.Errorf("the same cancel, with space again: %v", err)
	}
	if _, _, err := quitter.enter(ctx, unseen, quitter.place(unseen.Lock, unseen.ID), true); err == nil || err.Outcome != driver.No {
		t.Errorf("a late copy: %v, want outcome no", err)
	}
}
