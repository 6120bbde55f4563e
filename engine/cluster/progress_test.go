package cluster

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster/internal/dial"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/faultproxy"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/virtual"
	"holdfast/internal/wire/sessionconn"
)

// lossyNet opens connections that silently stop delivering what the client writes. As
// the client's log handler, it also counts the streams that were left for silence.
type lossyNet struct {
	slog.Handler
	// swallows reports whether a write is the first that its connection loses.
	swallows func(c *lossyConn, p []byte) bool

	conns              sync.Map // of *lossyConn
	upgrades, silences atomic.Int64
}

type lossyConn struct {
	net.Conn
	net                 *lossyNet
	addr                string
	upgraded, swallowed atomic.Bool
}

func (n *lossyNet) options(t *testing.T) *Options {
	n.Handler = slog.DiscardHandler
	return &Options{TTL: time.Hour, Logger: slog.New(n), Dialer: func(ctx context.Context, _, addr string) (net.Conn, error) {
		raw, err := virtual.Dialer(t)(ctx, addr)
		if err != nil {
			return nil, err
		}
		c := &lossyConn{Conn: raw, net: n, addr: addr}
		n.conns.Store(c, nil)
		return c, nil
	}}
}

func (n *lossyNet) Enabled(context.Context, slog.Level) bool { return true }

func (n *lossyNet) Handle(_ context.Context, r slog.Record) error {
	for a := range r.Attrs {
		if err, ok := a.Value.Any().(error); ok && a.Key == "reason" && errors.Is(err, dial.ErrSilent) {
			n.silences.Add(1)
		}
	}
	return nil
}

// swallowOpen makes the open HTTP/2 connections lose everything in both directions.
func (n *lossyNet) swallowOpen() {
	n.each(false, func(c *lossyConn) { c.swallowed.Store(true) })
}

// each calls f for the upgraded connections so far, or for the HTTP/2 ones.
func (n *lossyNet) each(upgraded bool, f func(*lossyConn)) {
	for key := range n.conns.Range {
		if c := key.(*lossyConn); c.upgraded.Load() == upgraded {
			f(c)
		}
	}
}

func (c *lossyConn) Write(p []byte) (int, error) {
	if c.net.swallows != nil && c.net.swallows(c, p) {
		c.swallowed.Store(true)
	}
	if c.swallowed.Load() {
		return len(p), nil
	}
	if bytes.HasPrefix(p, []byte("GET "+sessionconn.Path)) {
		c.upgraded.Store(true)
		c.net.upgrades.Add(1)
	}
	return c.Conn.Write(p)
}

func (c *lossyConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || !c.swallowed.Load() {
			return n, err
		}
	}
}

// startWithLeader starts a cluster, and returns its endpoints and the leader's address.
func startWithLeader(t *testing.T) (addrs, leader string) {
	addrs = endpoints(servertest.StartCluster(t))
	return addrs, must[*ClusterStatus](t)(newClient(t, addrs, nil).leaderStatus(t.Context())).Server
}

// Each new stream was upgraded again, and fell silent again.
func TestSwallowedUpgradeIsNotRepeated(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		n := &lossyNet{swallows: func(c *lossyConn, _ []byte) bool { return c.upgraded.Load() }}
		c := newClient(t, startService(t).addr, n.options(t))
		testwait.Until(t, "a silent stream", func() bool { acquireAndRelease(t, c, "a"); return n.silences.Load() > 0 })
		for range 100 { // far more calls than make a stream busy
			acquireAndRelease(t, c, "a")
		}
		if n.upgrades.Load() != 1 {
			t.Errorf("%d upgrades", n.upgrades.Load())
		}
	})
}

// The leader accepted each new connection, and lost the same large message on each.
func TestLargeMessagesAvoidAPathThatLosesThem(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		addrs, leader := startWithLeader(t)
		n := &lossyNet{swallows: func(c *lossyConn, p []byte) bool { return c.addr == leader && len(p) > 1400 }}
		c := newClient(t, addrs, n.options(t))
		held := must[*holdfast.Grant](t)(c.Locker().Acquire(t.Context(), "held"))
		ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
		defer cancel()
		g := must[*holdfast.Grant](t)(c.Acquire(ctx, "large", AcquireOptions{Value: []byte(strings.Repeat("v", 2000))}))
		if err := errors.Join(g.Release(ctx), held.Release(ctx)); err != nil || n.silences.Load() == 0 {
			t.Errorf("after %d silent streams: %v", n.silences.Load(), err)
		}
	})
}

// Nothing is owed to a queued acquire or a watch, so only HTTP/2's pings, after 15 s,
// noticed a dead connection.
func TestWaitingCallersNoticeASwallowedConnection(t *testing.T) {
	t.Parallel()
	for _, waiter := range []string{"acquire", "watch", "watch beside an upgraded stream"} {
		virtual.Run(t, waiter, func(t *testing.T) {
			addr, n := startService(t).addr, new(lossyNet)
			c := newClient(t, addr, n.options(t))
			held := must[*holdfast.Grant](t)(newClient(t, addr, &Options{TTL: time.Hour}).Locker().Acquire(t.Context(), "a"))
			free := func() {
				n.swallowOpen()
				if err := held.Release(t.Context()); err != nil {
					t.Error(err)
				}
			}
			switch waiter {
			case "acquire":
				queued := make(chan struct{}, 1)
				go func() { <-queued; free() }()
				defer must[*holdfast.Grant](t)(c.Locker().Acquire(t.Context(), "a", holdfast.Queued(queued))).Release(t.Context())
			case "watch beside an upgraded stream":
				upgraded(t, c)
				fallthrough
			default:
				for batch, err := range c.Watch(t.Context(), WatchOptions{Lock: "a"}) {
					if err != nil {
						t.Fatal(err)
					}
					if len(batch.Events) > 0 {
						break
					}
					free()
				}
			}
			if n.silences.Load() == 0 {
				t.Error("no probe noticed the silence")
			}
		})
	}
}

// A follower redirects operator calls. Each redirect ended the forwarded stream, on
// which the client's leases depend.
func TestRedirectedCallKeepsAForwardedStream(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		addrs, leader := startWithLeader(t)
		var blocked atomic.Bool
		blocked.Store(true)
		c := newClient(t, addrs, &Options{TTL: time.Hour, Dialer: func(ctx context.Context, _, addr string) (net.Conn, error) {
			if addr == leader && blocked.Load() {
				return nil, errors.New("no route to host")
			}
			return virtual.Dialer(t)(ctx, addr)
		}})
		acquireAndRelease(t, c, "a")
		st := currentStream(t, c)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.leaderStatus(ctx); driver.KindOf(err) != driver.Unavailable || st.Context().Err() != nil {
			t.Errorf("the call returned %v; the stream: %v", err, st.Context().Err())
		}
		blocked.Store(false)
		if s := must[*ClusterStatus](t)(c.leaderStatus(t.Context())); s.Server != leader {
			t.Errorf("answered by %s, not by the leader %s", s.Server, leader)
		}
	})
}

// An answer that came after CallTimeout was discarded, so a service that always took
// longer renewed no lease, and finished no try or release.
func TestLateAnswersCount(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const timeout = 20 * time.Millisecond
		var renewals pulses
		proxy := newCutter(t, startService(t).addr)
		proxy.Delay(faultproxy.ToClient, 5*timeout)
		c := must[*Client](t)(Dial(t.Context(), proxy.Addr(), testOptions(t, &Options{TTL: time.Hour, KeepaliveInterval: timeout, CallTimeout: timeout, OnPulse: renewals.on})))
		defer lockertest.Close(c) // the answer may come after its time limit
		ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
		defer cancel()
		g := must[*holdfast.Grant](t)(c.Locker().TryAcquire(ctx, "a"))
		if _, err := c.Locker().TryAcquire(ctx, "a"); !errors.Is(err, holdfast.ErrHeldByYou) {
			t.Errorf("a second try: %v", err)
		}
		renewals.next(t, 1)
		before := g.Deadline()
		testwait.Until(t, "a longer lease", func() bool { left := g.Deadline(); defer func() { before = left }(); return left > before })
		testwait.Until(t, "the release", func() bool { return g.Release(ctx) == nil && g.State() == holdfast.StateReleased })
	})
}

// A leader that is cut off from its peers hears of no successor, and so kept the streams
// of its waiters until their next keepalive.
func TestWaiterLeavesADeposedLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		members := servertest.StartCluster(t)
		c := must[*Client](t)(Dial(t.Context(), endpoints(members), testOptions(t, &Options{TTL: time.Hour, CallTimeout: 500 * time.Millisecond})))
		ctx, cancel := context.WithCancel(t.Context())
		var waiter sync.WaitGroup
		defer func() { cancel(); waiter.Wait(); _ = lockertest.Close(c) }() // no leader confirms it
		must[*holdfast.Grant](t)(c.Locker().Acquire(ctx, "a", holdfast.UntilClose()))
		queued := make(chan struct{}, 1)
		waiter.Go(func() { _, _ = c.Locker().Acquire(ctx, "a", holdfast.Queued(queued)) })
		<-queued
		st := currentStream(t, c)
		for _, m := range members {
			if m.Addr() != st.Conn.Addr {
				_ = m.Stop(ctx)
			}
		}
		testwait.Until(t, "the client leaves", func() bool { return st.Context().Err() != nil })
	})
}
