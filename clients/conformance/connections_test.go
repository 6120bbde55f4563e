//go:build integration && linux

package conformance

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/faultproxy"
)

// The scenarios in this file count a client's connections (S12). Their limits grow with the
// time that has passed, or hold for any time, so a busy machine does not break them.

// A meter is the address that a member advertises. It counts connections, and can delay
// their handshakes.
type meter struct {
	net.Listener
	relay     *faultproxy.Proxy
	accepted  atomic.Int64
	holdUntil atomic.Pointer[time.Time] // no handshake begins before this time
	abandoned atomic.Int64              // connections that the client closed before then
}

func (m *meter) Accept() (net.Conn, error) {
	c, err := m.Listener.Accept()
	if err != nil {
		return nil, err
	}
	m.accepted.Add(1)
	if until := m.holdUntil.Load(); until != nil {
		return &heldConn{Conn: c, meter: m, until: *until}, nil
	}
	return c, nil
}

// A heldConn delivers no input before a given time.
type heldConn struct {
	net.Conn
	meter *meter
	until time.Time
	input io.Reader
}

func (c *heldConn) Read(p []byte) (int, error) {
	if c.input == nil {
		_ = c.SetReadDeadline(c.until)
		early, err := io.ReadAll(c.Conn)
		closedByClient := !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, net.ErrClosed)
		if closedByClient && len(early) > 0 && time.Now().Before(c.until) {
			c.meter.abandoned.Add(1)
		}
		_ = c.SetReadDeadline(time.Time{})
		c.input = io.MultiReader(bytes.NewReader(early), c.Conn)
	}
	return c.input.Read(p)
}

// startMeteredCluster starts a cluster with mutual TLS, whose members advertise meters. The
// proxy is nil unless the language needs it to force the fallback.
func (s *stage) startMeteredCluster() (map[*localcluster.Node]*meter, *proxy) {
	meters := map[*localcluster.Node]*meter{}
	s.cluster = startCluster(s.T, func(c *localcluster.Config) {
		c.TLS = true
		c.Prepare = func(_ int, n *localcluster.Node) error {
			m := &meter{Listener: must(net.Listen("tcp", "127.0.0.1:0"))(s)}
			m.relay = faultproxy.For(s, faultproxy.Config{Target: n.Client, Listener: m})
			n.Flags = append(n.Flags, "--advertise", m.relay.Addr())
			meters[n] = m
			return nil
		}
	})
	var p *proxy
	if s.language.unary {
		p = newProxy(s, "127.0.0.1")
		for n, m := range meters {
			m.relay.Retarget(p.addFront(n).addr)
		}
	}
	return meters, p
}

// meteredEnv returns the environment of a client that is given the meters of nodes, in that order.
func (s *stage) meteredEnv(meters map[*localcluster.Node]*meter, nodes []*localcluster.Node) []string {
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, meters[n].relay.Addr())
	}
	cert, key := s.cluster.CA.Files("client")
	return []string{
		"HOLDFAST_SERVER=" + strings.Join(addrs, ","),
		"HOLDFAST_CA=" + s.cluster.CA.CertFile(), "HOLDFAST_CERT=" + cert, "HOLDFAST_KEY=" + key,
	}
}

// startMetered starts a cluster with mutual TLS, and a client that holds a lock and reaches
// the members only through meters. The stage has no rival yet, because it would be counted.
func (s *stage) startMetered() (*request, map[*localcluster.Node]*meter) {
	meters, p := s.startMeteredCluster()
	a := s.startWith(2*longTTL, p, s.meteredEnv(meters, s.cluster.Nodes)...)
	held := a.anchor()
	if p != nil {
		s.until("the client to ask for the members", func() bool { return len(p.seen("ClusterStatus")) > 0 })
	}
	for _, m := range meters {
		m.accepted.Store(0)
	}
	return held, meters
}

// wantAtMost limits the connections since the previous call.
func (m *meter) wantAtMost(s *stage, limit int, what string) {
	s.Helper()
	got := int(m.accepted.Swap(0))
	s.Logf("%d connections %s", got, what)
	if got > limit {
		s.Errorf("want at most %d connections %s", limit, what)
	}
}

// connectionsWithoutLeader: the leader and a follower die, and the follower returns later.
// The client keeps its connections to the member that refuses it, also through the election.
// The addresses of the dead accept connections and break them, which uses up their budgets.
func connectionsWithoutLeader(s *stage) {
	held, meters := s.startMetered()
	began := time.Now()
	leader := s.leader()
	followers := s.cluster.Others(leader)
	followers[0].Kill()
	leader.Kill()
	call := held.begin(command{})
	<-time.After(8 * time.Second)
	check(s, followers[0].Start())
	call.granted()

	// Requests, keepalives and probes may each have a connection, and lose one to a timeout.
	// A few more end as streams that the member forwards, until it forgets the leader.
	meters[followers[1]].wantAtMost(s, 9, "to the member that stayed")
	// Keepalives may have a budget of their own (S1).
	meters[leader].wantAtMost(s, 2*(4+int(time.Since(began)/time.Second)), "to the dead leader")
	s.use(s.cluster, "")
	call.release()
	held.valid()
	held.release()
}

// slowHandshakes: all connections break, and no handshake is answered for longer than any
// call's first timeout. The client tries every address, gives up no attempt, and adds few.
func slowHandshakes(s *stage) {
	const delay, repeatAfter = 6 * time.Second, 2 * time.Second
	held, meters := s.startMetered()
	began := time.Now()
	for _, m := range meters {
		m.holdUntil.Store(new(began.Add(delay)))
	}
	for _, m := range meters {
		m.relay.Reset()
	}
	if s.language.unary {
		// If Node's HTTP agent sees a reset before the client does, it gives the next call a new
		// connection, whose handshake ends with that call. So let the event loop turn twice: once
		// for a last response, and once for the reset behind it.
		s.wantError(held.check(), "")
		s.wantError(held.check(), "")
	}
	call := held.begin(command{}).granted()

	for n, m := range meters {
		// Keepalives may make attempts of their own (S1).
		m.wantAtMost(s, 2*(1+int(time.Since(began)/repeatAfter)), "to "+n.Name)
		if abandoned := m.abandoned.Load(); abandoned > 0 {
			s.Errorf("the client abandoned %d handshakes with %s", abandoned, n.Name)
		}
	}
	s.use(s.cluster, "")
	call.release()
	held.valid()
	held.release()
}
