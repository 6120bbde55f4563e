//go:build integration

package zklock

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/zktest"
)

// patience bounds what must happen at some time.
const patience = time.Minute

// A client is a locker whose lines to the servers can be damaged.
type client struct {
	*holdfast.FencedLocker
	lines []*drivertest.Proxy
}

func newClient(t *testing.T, ttl time.Duration, servers ...string) client {
	t.Helper()
	var c client
	var z Ensemble
	for _, s := range servers {
		p := drivertest.NewProxy(t, s)
		c.lines = append(c.lines, p)
		z.Servers = append(z.Servers, p.Addr())
	}
	var err error
	if c.FencedLocker, err = New(z, &holdfast.Options{TTL: ttl, OpenTimeout: patience, Label: t.Name()}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.each((*drivertest.Proxy).Restore)
		// With a short TTL Close waits one second, less than a server may need after a fault.
		if err := lockertest.Close(c); err != nil && (ttl > 3*time.Second || !errors.Is(err, holdfast.ErrReleasePending)) {
			t.Error(err)
		}
	})
	return c
}

func (c client) each(do func(*drivertest.Proxy)) {
	for _, p := range c.lines {
		do(p)
	}
}

func (c client) must(t *testing.T, lock string) *holdfast.Grant {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	g, err := c.Acquire(ctx, lock)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// begin acquires in the background.
func (c client) begin(t *testing.T, lock string) <-chan *holdfast.Grant {
	got := make(chan *holdfast.Grant, 1)
	go func() {
		defer close(got)
		ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
		defer cancel()
		g, err := c.Acquire(ctx, lock)
		if err != nil {
			t.Error(err)
			return
		}
		got <- g
	}()
	return got
}

func release(t *testing.T, g *holdfast.Grant) {
	t.Helper()
	if g == nil {
		t.Fatal("no grant")
	}
	if err := g.Release(context.Background()); err != nil {
		t.Fatal(err)
	}
}

// The servers apply a create and a delete whose answers are lost with the
// connection: the node is found again, and keeps its place; the next acquire of
// the process works.
func TestCasebookC63_LostAnswers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	a, b := newClient(t, 20*time.Second, w.z.Servers...), newClient(t, 20*time.Second, w.z.Servers...)
	lock := t.Name()
	release(t, b.must(t, lock+".other")) // b has a session
	first := a.must(t, lock)
	b.each(func(p *drivertest.Proxy) { p.Stall(drivertest.ToClient) })
	got := b.begin(t, lock)
	testwait.Until(t, "the node is there", func() bool { return w.Waiters(t, lock) == 1 })
	b.each(func(p *drivertest.Proxy) { p.Reset(); p.Restore() })
	third := a.begin(t, lock)
	testwait.Until(t, "another waits behind it", func() bool { return w.Waiters(t, lock) == 2 })
	release(t, first)
	second := <-got
	if n := w.Waiters(t, lock); n != 1 {
		t.Errorf("%d wait, want 1: the place was not kept, or there are two", n)
	}

	b.each(func(p *drivertest.Proxy) { p.Stall(drivertest.ToClient) })
	released := make(chan error, 1)
	go func() { released <- second.Release(context.Background()) }()
	last := <-third // so the delete was applied
	b.each(func(p *drivertest.Proxy) { p.Reset(); p.Restore() })
	if err := <-released; err != nil {
		t.Errorf("release whose answer was lost: %v", err)
	}
	if first.Token().Number >= second.Token().Number || second.Token().Number >= last.Token().Number {
		t.Errorf("tokens %v, %v, %v do not rise", first.Token(), second.Token(), last.Token())
	}
	release(t, last)
	release(t, b.must(t, lock))
}

// A node belongs to the session that ZooKeeper says, whatever its name is, and a
// session that was ended behind the client's back holds nothing.
func TestCasebookC64_NodeOfAnotherSession(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	victim := newOperator(t, w.z)
	id := requestID(0, 1)
	folder := w.op.e.folderOf(t.Name() + "." + strconv.FormatUint(rand.Uint64(), 36)) // the test may run again
	if _, err := w.op.create(w.op.ctx, folder, nil, container); err != nil {
		t.Fatal(err)
	}
	forged := folder + "/" + markOf(victim.link.id, id) + "0000000007"
	if _, err := w.op.create(w.op.ctx, forged, nil, ephemeral); err != nil {
		t.Fatal(err)
	}
	r := &request{s: victim.session, id: id, folder: folder, sent: true}
	if err := r.find(t.Context()); err != nil || r.node != "" {
		t.Errorf("took %q for its own: %v", r.node, err)
	}

	c := newClient(t, 20*time.Second, w.z.Servers...)
	g := c.must(t, t.Name()+".held")
	w.Expel(t, t.Name())
	select {
	case <-g.Context().Done():
	case <-time.After(patience):
		t.Fatal("the holder does not learn that its session was ended")
	}
	second := c.must(t, t.Name()+".held")
	if g.State() != holdfast.StateLost || second.Token().Number <= g.Token().Number {
		t.Errorf("first grant %v with %v, second with %v", g.State(), g.Token(), second.Token())
	}
	release(t, second)
}

// An operator deletes the node of a request that waits: it is told while the lock
// is still held, and leaves nothing in the queue.
func TestPlaceInTheQueueDeleted(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := newClient(t, 20*time.Second, w.z.Servers...).must(t, t.Name())
	waiter := newClient(t, 20*time.Second, w.z.Servers...)
	queued, got := make(chan struct{}, 1), make(chan error, 1)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	go func() {
		_, err := waiter.Acquire(ctx, t.Name(), holdfast.Queued(queued))
		got <- err
	}()
	<-queued
	folder := w.op.e.folderOf(t.Name())
	testwait.Until(t, "it stands in the queue", func() bool { return w.Waiters(t, t.Name()) == 1 })
	queue, err := w.op.queue(w.op.ctx, folder, false)
	if err != nil {
		t.Fatal(err)
	}
	w.op.delete(t, folder+"/"+queue[1].name)
	if err := <-got; err == nil || !strings.Contains(err.Error(), "another client deleted the request's node") {
		t.Errorf("the waiter got %v", err)
	}
	if n := w.nodes(t, t.Name()); n != 1 {
		t.Errorf("%d nodes are left, want the holder's", n)
	}
	release(t, g)
}

// The counter in the names of nodes has 32 bits. At its end it wraps, or stands
// still: who came first is told by the transactions.
func TestCasebookC65_CounterAtItsEnd(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	lock := t.Name() + "." + strconv.FormatUint(rand.Uint64(), 36) // the test may run again
	folder := w.op.e.folderOf(lock)
	if _, err := w.op.create(w.op.ctx, folder, nil, container); err != nil {
		t.Fatal(err)
	}
	var nodes []string
	for i, number := range []string{"2147483646", "2147483647", "2147483647", "-2147483648", "-2147483647"} {
		nodes = append(nodes, markOf(w.op.link.id, requestID(uint32(i), 1))+number)
		if _, err := w.op.create(w.op.ctx, folder+"/"+nodes[i], nil, ephemeral); err != nil {
			t.Fatal(err)
		}
	}
	c := newClient(t, 20*time.Second, w.z.Servers...)
	got := c.begin(t, lock) // its number is small, and it came last
	for i := range nodes {
		testwait.Until(t, "it stands in the queue", func() bool { return w.Waiters(t, lock) == len(nodes)-i })
		queue, err := w.op.queue(w.op.ctx, folder, false)
		if err != nil {
			t.Fatal(err)
		}
		for j, name := range nodes[i:] {
			if queue[j].name != name {
				t.Errorf("place %d is %s, want %s", j, queue[j].name, name)
			}
		}
		select {
		case <-got:
			t.Fatalf("granted before %d others", len(nodes)-i)
		default:
		}
		w.op.delete(t, folder+"/"+nodes[i])
	}
	release(t, <-got)
}

// The lines are reset all the time, and callers give up at any moment: in the
// end nobody waits and nobody holds.
func TestResetsLeaveNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	lock := t.Name()
	stop := make(chan struct{})
	var resets, all sync.WaitGroup
	for range 4 {
		c := newClient(t, 20*time.Second, w.z.Servers...)
		resets.Go(func() {
			for {
				select {
				case <-time.After(rand.N(100 * time.Millisecond)):
					c.each((*drivertest.Proxy).Reset)
				case <-stop:
					return
				}
			}
		})
		all.Go(func() {
			for range 40 {
				ctx, cancel := context.WithTimeout(t.Context(), rand.N(40*time.Millisecond))
				g, err := c.Acquire(ctx, lock)
				if (g == nil) == (err == nil) {
					t.Errorf("both or neither: %v, %v", g, err)
				}
				if g != nil {
					_ = g.Release(ctx) // may be pending, and goes on
				}
				cancel()
			}
		})
	}
	all.Wait()
	close(stop)
	resets.Wait()
	release(t, newClient(t, 20*time.Second, w.z.Servers...).must(t, lock))
	testwait.Until(t, "the queue is empty", func() bool { return w.Waiters(t, lock) == 0 })
}

// What comes of servers that die, on some that nobody shares.
func TestServersFail(t *testing.T) {
	e, err := zktest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Parallel() // not before: three servers that start take the machine for themselves
	t.Cleanup(func() {
		if err := e.Stop(); err != nil {
			t.Error(err)
		}
	})
	t.Run("Outages", func(t *testing.T) {
		drivertest.Outages(t, drivertest.Timing{TTL: 2 * time.Second, Slack: 3 * time.Second}, claims, fragile{worldOf(t, e), e})
	})
	t.Run("ServerDiesWithItsReport", func(t *testing.T) { diesWithItsReport(t, e) })
	t.Run("ServerWithoutQuorum", func(t *testing.T) { withoutQuorum(t, e) })
}

// withoutQuorum: a server that is cut off from the others goes on to answer
// reads, from a session that these may have ended. Its client gives up on time.
func withoutQuorum(t *testing.T, e *zktest.Ensemble) {
	alone := e.All[0]
	const ttl = 3 * time.Second
	op := newOperator(t, Ensemble{Servers: []string{alone.Addr}})
	g := newClient(t, ttl, alone.Addr).must(t, t.Name())
	for _, s := range e.All[1:] {
		thaw, err := s.Freeze()
		if err != nil {
			t.Fatal(err)
		}
		defer thaw()
	}
	frozen := time.Now()
	<-g.Context().Done()
	if took := time.Since(frozen); took > ttl+timing.Slack {
		t.Errorf("lost %v after the quorum: want %v at most", took, ttl)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if _, err := op.exists(ctx, op.node, false); err != nil {
		t.Errorf("the server answers no reads, so this tests nothing: %v", err)
	}
	var lost *holdfast.Lost
	if !errors.As(g.Cause(), &lost) || lost.Cause != holdfast.CauseUnreachable {
		t.Errorf("cause is %v, want unreachable", g.Cause())
	}
}

// diesWithItsReport: a follower answers a keepalive, and is killed before it has
// told the leader of its client. The client believes in that answer, and gives up
// before the leader gives its lock on.
func diesWithItsReport(t *testing.T, e *zktest.Ensemble) {
	for range 10 {
		if diesOnce(t, e) {
			return
		}
	}
	t.Error("the machine has no time to keep a lease: each was lost before the server died")
}

// diesOnce is false if the lease was lost before.
func diesOnce(t *testing.T, e *zktest.Ensemble) bool {
	follower := e.All[0]
	if follower == e.Leader() {
		follower = e.All[1]
	}
	var others []string
	for _, s := range e.All {
		if s != follower {
			others = append(others, s.Addr)
		}
	}
	const ttl = 3 * time.Second
	pulses := make(chan struct{}, 100)
	l, err := New(Ensemble{Servers: []string{follower.Addr}}, &holdfast.Options{
		TTL: ttl, Margin: ttl / 100, KeepaliveInterval: ttl * 32 / 100, OpenTimeout: patience,
		OnPulse: func(p holdfast.PulseInfo) {
			if p.Err == nil {
				pulses <- struct{}{}
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	g, err := l.Acquire(t.Context(), t.Name())
	if err != nil {
		t.Fatal(err)
	}
	w := world{Ensemble{Servers: others}, newOperator(t, Ensemble{Servers: others})}
	got := newClient(t, patience, others...).begin(t, t.Name())
	testwait.Until(t, "another waits", func() bool { return w.Waiters(t, t.Name()) == 1 || g.State() == holdfast.StateLost })
	for len(pulses) > 0 {
		<-pulses
	}
	select {
	case <-pulses:
	case <-g.Context().Done():
	}
	inTime := g.State() != holdfast.StateLost
	follower.Kill()
	next := <-got
	if g.State() != holdfast.StateLost {
		t.Errorf("the lock was given on while its holder believed to have it for %v more", g.Deadline())
	}
	release(t, next)
	if err := e.Run(); err != nil {
		t.Fatal(err)
	}
	if err := lockertest.Close(l); err != nil {
		t.Error(err)
	}
	return inTime
}
