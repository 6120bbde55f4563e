package cluster

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster/internal/fakeserver"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/virtual"
)

// walledDialer cannot reach one address, until the wall is gone.
type walledDialer struct {
	t      *testing.T
	mu     sync.Mutex
	behind string
	lines  map[string]int // that were opened, by address
}

func (d *walledDialer) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	d.mu.Lock()
	behind := d.behind
	d.mu.Unlock() // a dial takes time, which cannot pass while another one waits for the mutex
	if addr == behind {
		return nil, errors.New("no route to host")
	}
	c, err := virtual.Dialer(d.t)(ctx, addr)
	if err == nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.lines[addr]++
	}
	return c, err
}

func (d *walledDialer) fall() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.behind = ""
}

func (d *walledDialer) reached(addr string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lines[addr] > 0
}

// A client that can reach the followers and not the leader is served all the
// same: it gets locks, keeps them for longer than a TTL, and waits for them. Once it can
// reach the leader it goes there, and nothing is lost.
func TestLeaderOutOfReach(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		addrs, leader := startWithLeader(t)
		d := &walledDialer{t: t, behind: leader, lines: map[string]int{}}
		var pulse pulses
		cut := newClient(t, addrs, &Options{TTL: 3 * time.Second, OnPulse: pulse.on, Dialer: d.dial, directInterval: 100 * time.Millisecond})
		free := newClient(t, addrs, &Options{TTL: 3 * time.Second})

		g := must[*holdfast.Grant](t)(cut.Locker().Acquire(t.Context(), "l"))
		granted := make(chan *holdfast.Grant, 1)
		go func() {
			next, err := free.Locker().Acquire(t.Context(), "l")
			if err != nil {
				t.Error(err)
			}
			granted <- next
		}()
		pulse.next(t, 13) // more than two TTLs
		if g.State() != holdfast.StateHeld || d.reached(leader) {
			t.Errorf("%v; reached the leader: %v", g.State(), d.reached(leader))
		}
		if err := g.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		next := <-granted
		if next == nil {
			t.FailNow()
		}
		back := make(chan *holdfast.Grant, 1)
		go func() {
			g, err := cut.Locker().Acquire(t.Context(), "l")
			if err != nil {
				t.Error(err)
			}
			back <- g
		}()
		d.fall()
		testwait.Until(t, "it goes to the leader itself", func() bool { return currentStream(t, cut).Conn.Addr == leader })
		if err := next.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		if g := <-back; g == nil || g.Token().Number <= next.Token().Number {
			t.Errorf("the wait that went along got %v", g)
		}
	})
	virtual.Run(t, "old leader comes back", oldLeaderComesBack)
}

// A client that met the new leader while the old one was still named, and dead,
// stays where it is when the old one comes back: it does not lead any more.
func oldLeaderComesBack(t *testing.T) {
	addrs, leader := startWithLeader(t)
	var old string
	for _, a := range strings.Split(addrs, ",") {
		if a != leader {
			old = a
		}
	}
	d := &walledDialer{t: t, behind: old, lines: map[string]int{}}
	c := newClient(t, leader, &Options{Dialer: d.dial, directInterval: 20 * time.Millisecond})
	failOnce(t, c, fakeserver.NotLeader(old, 0))
	at := currentStream(t, c)
	if at.Conn.Unreached != old {
		t.Fatalf("connected to %s, and could not reach %q; want %s", at.Conn.Addr, at.Conn.Unreached, old)
	}
	d.fall()
	testwait.Until(t, "it looks at the old leader", func() bool { return d.reached(old) })
	openOne(t, c.mux) // an answer that came after the look
	if now := currentStream(t, c); now != at {
		t.Errorf("it left the leader: %s, then %s", at.Conn.Addr, now.Conn.Addr)
	}
}
