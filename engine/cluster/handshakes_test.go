package cluster

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/internal/sleep"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/virtual"
	"holdfast/server/tlsfiles/tlstest"
)

// A dialRecorder notes a client's connections, and can break them.
type dialRecorder struct {
	costlyNetwork
	addrs []string
	times []time.Time
	open  []net.Conn
	// Connections are refused before this time.
	upAt time.Time
	// If set, the silent server closes each connection after so long.
	dropAfter time.Duration
	silent    string
}

func (r *dialRecorder) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	r.mu.Lock()
	down := time.Now().Before(r.upAt)
	r.mu.Unlock()
	if down {
		return nil, errors.New("connection refused")
	}
	c, err := r.costlyNetwork.dial(ctx, network, addr)
	if err == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.addrs, r.times, r.open = append(r.addrs, addr), append(r.times, time.Now()), append(r.open, c)
		if r.dropAfter > 0 && addr == r.silent {
			time.AfterFunc(r.dropAfter, func() { _ = c.Close() })
		}
	}
	return c, err
}

// reset breaks all connections and forgets them. After an outage, the server at silent accepts
// new ones but does not answer.
func (r *dialRecorder) reset(silent string, outage time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.silent, r.busyUntil[silent], r.upAt = silent, time.Now().Add(time.Hour), time.Now().Add(outage)
	for _, c := range r.open {
		_ = c.Close()
	}
	r.addrs, r.times, r.open = nil, nil, nil
}

func newDialRecorder(t *testing.T) *dialRecorder {
	return &dialRecorder{costlyNetwork: costlyNetwork{t: t, busyUntil: map[string]time.Time{}}}
}

// A further hello is wasted if the first server is only busy. But the client must try another
// member in time if it is frozen, and sooner if its work stops before the lease ends.
func TestPatienceWithAHandshake(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		options Options
		waiting bool // a call is in progress
		proxied bool // the client's address is no member's, and so may be a balancer's
		outage  time.Duration
		want    time.Duration
	}{
		"default timing":    {want: holdfast.DefaultTTL / 2},
		"after an outage":   {outage: 5 * time.Second, want: 4 * time.Second},
		"behind a balancer": {proxied: true, want: 4 * time.Second},
		"shortest long TTL": {options: Options{TTL: 10 * time.Second}, want: 5 * time.Second},
		"one minute":        {options: Options{TTL: time.Minute}, want: 8 * time.Second},
		"timing of run":     {options: Options{KeepaliveInterval: holdfast.DefaultTTL / 6}, want: 4 * time.Second},
		"short TTL":         {options: Options{TTL: 8 * time.Second}, want: 500 * time.Millisecond},
		"waiting caller":    {waiting: true, want: 500 * time.Millisecond},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			ca, network, o := tlstest.NewCA(t, "ours"), newDialRecorder(t), c.options
			all := startSecureCluster(t, ca)
			o.TLS, o.Dialer = showing(t, ca, ca, tlstest.Certificate{}), network.dial
			if o.TTL == 0 {
				o.TTL = holdfast.DefaultTTL
			}
			addrs := endpoints(all)
			if c.proxied {
				scout := newClient(t, addrs, &Options{TLS: o.TLS})
				must[*holdfast.Grant](t)(scout.Locker().Acquire(t.Context(), "scout"))
				addrs = newCutter(t, currentStream(t, scout).Conn.Addr).Addr()
			}
			client := newClient(t, addrs, &o)
			grant := must[*holdfast.Grant](t)(client.Locker().Acquire(t.Context(), "held"))
			leader := currentStream(t, client).Conn.Addr
			sleep.For(t.Context(), 2*time.Second) // too short for standby connections

			network.reset(leader, c.outage)
			if c.waiting {
				must[*holdfast.Grant](t)(client.Locker().Acquire(t.Context(), "other"))
			}
			sleep.For(t.Context(), o.TTL)
			if err := grant.Err(); err != nil {
				t.Error(err)
			}
			network.mu.Lock()
			defer network.mu.Unlock()
			if len(network.addrs) < 2 || network.addrs[0] != leader || network.addrs[1] == leader {
				t.Fatalf("dialed %v, want %s and then another member", network.addrs, leader)
			}
			if got := network.times[1].Sub(network.times[0]); (got - c.want).Abs() > 100*time.Millisecond {
				t.Errorf("the second connection came after %v, want %v", got, c.want)
			}
		})
	}
}

// A proxy in front of a dead member may accept each connection and close it a little later. The
// client awaited a new handshake with that member each time, and never tried the others.
func TestMemberThatDropsEachHandshake(t *testing.T) {
	t.Parallel()
	for _, after := range []time.Duration{time.Second, 2 * time.Second, 3500 * time.Millisecond, 6 * time.Second} {
		virtual.Run(t, after.String(), func(t *testing.T) {
			ca, network := tlstest.NewCA(t, "ours"), newDialRecorder(t)
			network.dropAfter = after
			o := &Options{TTL: 10 * time.Second, TLS: showing(t, ca, ca, tlstest.Certificate{}), Dialer: network.dial}
			client := newClient(t, endpoints(startSecureCluster(t, ca)), o)
			grant := must[*holdfast.Grant](t)(client.Locker().Acquire(t.Context(), "held"))
			leader := currentStream(t, client).Conn.Addr
			sleep.For(t.Context(), 2*time.Second)

			network.reset(leader, 0)
			// The client may first connect once more, to learn why the member hung up.
			sleep.For(t.Context(), min(after+2*time.Second, o.TTL/2+time.Second))
			network.mu.Lock()
			if !slices.ContainsFunc(network.addrs, func(addr string) bool { return addr != leader }) {
				t.Errorf("dialed only %v", network.addrs)
			}
			network.mu.Unlock()
			sleep.For(t.Context(), o.TTL)
			if err := grant.Err(); err != nil {
				t.Error(err)
			}
		})
	}
}

// streamCounter counts a client's streams by its log.
type streamCounter struct {
	mu sync.Mutex
	n  int
}

func (c *streamCounter) Write(line []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n += strings.Count(string(line), "msg=connected")
	return len(line), nil
}

// A stream that the follower refuses, and a second status, cost as much as a third of a handshake.
func TestFollowerForwardsAtOnceAfterASlowHandshake(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		ca, network, streams := tlstest.NewCA(t, "ours"), newDialRecorder(t), new(streamCounter)
		all, secure := startSecureCluster(t, ca), showing(t, ca, ca, tlstest.Certificate{})
		first := newClient(t, endpoints(all), &Options{TLS: secure})
		must[*holdfast.Grant](t)(first.Locker().Acquire(t.Context(), "first"))
		leader := currentStream(t, first).Conn.Addr
		follower := all[slices.IndexFunc(all, func(s *servertest.Server) bool { return s.Addr() != leader })]

		network.charge(3 * time.Second)
		log := slog.New(slog.NewTextHandler(streams, &slog.HandlerOptions{Level: slog.LevelDebug}))
		client := newClient(t, follower.Addr(), &Options{TLS: secure, Dialer: network.dial, Logger: log})
		must[*holdfast.Grant](t)(client.Locker().Acquire(t.Context(), "second"))
		conn := currentStream(t, client).Conn
		streams.mu.Lock()
		defer streams.mu.Unlock()
		if streams.n != 1 || conn.Addr != follower.Addr() || conn.Unreached != leader {
			t.Errorf("%d streams, the last to %s for %q; want one to %s for %s", streams.n, conn.Addr, conn.Unreached, follower.Addr(), leader)
		}
	})
}
