package cluster

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/tlstest"
	"holdfast/internal/testkit/virtual"
)

var (
	outageSeeds   = flag.Int("outage-seeds", 1, "clusters for each fault of TestOutageBesideAFaultyMember")
	outageHolders = flag.Int("outage-holders", 27, "holders in each of those clusters")
)

// The kinds of outage.
const (
	refusing   = "refusing"   // connections break, and new ones are refused
	dropping   = "dropping"   // packets are lost, and TCP sends them again afterwards
	swallowing = "swallowing" // a proxy accepts connections, and never serves those that met the outage
)

// An outageNetwork is the network of one client.
type outageNetwork struct {
	t      *testing.T
	kind   string
	frozen *atomic.Value // the address of a member that accepts connections, but never answers

	mu    sync.Mutex
	upAt  time.Time
	conns []*outageConn
}

type outageConn struct {
	net.Conn
	network   *outageNetwork
	addr      string
	swallowed atomic.Bool
	closed    <-chan struct{}
	cancel    func()
}

func (n *outageNetwork) downFor() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Until(n.upAt)
}

func (n *outageNetwork) dial(ctx context.Context, _, addr string) (_ net.Conn, err error) {
	for pause := time.Second; n.kind == dropping && n.downFor() > 0; pause *= 2 {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if n.kind == refusing && n.downFor() > 0 {
		return nil, errors.New("network is unreachable")
	}
	c := &outageConn{network: n, addr: addr}
	c.swallowed.Store(n.downFor() > 0)
	if c.isSilent() {
		c.Conn, _ = net.Pipe()
	} else if c.Conn, err = virtual.Dialer(n.t)(ctx, addr); err != nil {
		return nil, err
	}
	life, cancel := context.WithCancel(context.Background())
	c.closed, c.cancel = life.Done(), cancel
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns = append(n.conns, c)
	return c, nil
}

func (n *outageNetwork) fail(length time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.upAt = time.Now().Add(length)
	for _, c := range n.conns {
		c.swallowed.Store(n.kind == swallowing)
		if n.kind == refusing {
			_ = c.Close()
		}
	}
}

func (c *outageConn) isSilent() bool { return c.swallowed.Load() || c.network.frozen.Load() == c.addr }

func (c *outageConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	delivered := time.After(c.network.downFor())
	if c.isSilent() {
		delivered = nil
	}
	select {
	case <-delivered:
		return n, err
	case <-c.closed:
		return 0, net.ErrClosed
	}
}

func (c *outageConn) Write(p []byte) (int, error) {
	if c.isSilent() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *outageConn) Close() error {
	c.cancel()
	return c.Conn.Close()
}

// setClientEnv sets the variables with which [DialEnv] reaches the members.
func setClientEnv(t *testing.T, ca *tlstest.CA, members []*servertest.Server) {
	cert, key, root := ca.Write(t.TempDir(), "client", tlstest.Certificate{})
	t.Setenv("HOLDFAST_SERVER", endpoints(members))
	t.Setenv("HOLDFAST_CA", root)
	t.Setenv("HOLDFAST_CERT", cert)
	t.Setenv("HOLDFAST_KEY", key)
}

// holdFromEnv takes a lock with a new client of [DialEnv].
func holdFromEnv(t *testing.T, o *Options, lock string) (*Client, *holdfast.Grant) {
	client := must[*Client](t)(DialEnv(t.Context(), testOptions(t, o)))
	t.Cleanup(func() { _ = lockertest.Close(client) })
	return client, must[*holdfast.Grant](t)(client.Locker().Acquire(t.Context(), lock, holdfast.UntilClose()))
}

type outageHolder struct {
	name    string
	network *outageNetwork
	grant   *holdfast.Grant
	grace   time.Duration // its work stops so long before the lease ends
}

// endure returns how much time the holder's work has left when the outage ends, unless the lease
// is renewed, and whether the work goes on.
func (h outageHolder) endure(outage time.Duration) (left time.Duration, kept bool) {
	left = h.grant.Deadline() - h.grace - outage
	h.network.fail(outage)
	for end := time.Now().Add(holdfast.DefaultTTL); h.grant.Deadline() > h.grace; {
		if time.Now().After(end) {
			return left, true
		}
		<-time.After(h.grant.Deadline() - h.grace)
	}
	return left, false
}

// A client used to await a member that could not serve for 4 s, however little of its lease an
// outage had left.
func TestOutageBesideAFaultyMember(t *testing.T) {
	for _, fault := range []string{"starting", "frozen", "dead"} {
		for seed := range *outageSeeds {
			virtual.Run(t, fmt.Sprint(fault, "/", seed), func(t *testing.T) { testOutage(t, fault, uint64(seed)) })
		}
	}
}

func testOutage(t *testing.T, fault string, seed uint64) {
	// The time in which a client must find the leader once its network is back.
	recovery := map[string]time.Duration{refusing: 2 * time.Second, dropping: 3 * time.Second, swallowing: 7 * time.Second}
	ca, frozen, random := tlstest.NewCA(t, "ours"), new(atomic.Value), rand.New(rand.NewPCG(seed, 0))
	members := startSecureCluster(t, ca)
	setClientEnv(t, ca, members)
	var holders []outageHolder
	var leader string
	for i := range *outageHolders {
		h := outageHolder{name: "DialEnv", network: &outageNetwork{t: t, kind: []string{refusing, dropping, swallowing}[i/3%3], frozen: frozen}}
		o := &Options{TTL: holdfast.DefaultTTL, Dialer: h.network.dial}
		switch i % 3 {
		case 1:
			h.name, o.TLS = "tls.Config", showing(t, ca, ca, tlstest.Certificate{})
		case 2:
			timing, grace, _ := holdfast.RunTiming(0, 0)
			h.name, h.grace = "run", grace
			o.Margin, o.KeepaliveInterval, o.CallTimeout = timing.Margin, timing.KeepaliveInterval, timing.CallTimeout
		}
		var client *Client
		client, h.grant = holdFromEnv(t, o, fmt.Sprint("lock/", i))
		leader = currentStream(t, client).Conn.Addr
		holders = append(holders, h)
	}
	if seed%2 == 0 {
		<-time.After(16 * time.Second) // until the clients have standby connections
	}

	// The faulty member is the leader with every third seed.
	i := slices.IndexFunc(members, func(s *servertest.Server) bool { return s.Addr() == leader }) + 1 + int(seed)
	faulty, other := members[i%3], members[(i+1)%3]
	if fault == "frozen" {
		frozen.Store(faulty.Addr())
	}
	faulty.Shutdown(t)
	if fault == "starting" {
		faulty.RestartWithoutData(t, other)
	}
	between := func(a, b time.Duration) time.Duration { return a + time.Duration(random.Int64N(int64(b-a))) }
	var enduring sync.WaitGroup
	for _, h := range holders {
		// The outage begins before the next keepalive, and ends before the work must stop.
		lease := holdfast.DefaultTTL * 9 / 10
		sinceRenewal := between(100*time.Millisecond, 2*time.Second)
		outage := between(2*time.Second, min(10*time.Second, lease-h.grace-sinceRenewal))
		enduring.Go(func() {
			for h.grant.Err() == nil && (lease-h.grant.Deadline()-sinceRenewal).Abs() > 10*time.Millisecond {
				<-time.After(20 * time.Millisecond)
			}
			left, kept := h.endure(outage)
			t.Logf("result: %s %s %s outage=%.2f left=%.2f kept=%t", fault, h.network.kind, h.name, outage.Seconds(), left.Seconds(), kept)
			if !kept && left > recovery[h.network.kind] {
				t.Errorf("a holder with %s lost its lock, although a %s outage of %v left it %v", h.name, h.network.kind, outage, left)
			}
		})
	}
	enduring.Wait()
}

// TCP may repeat a lost connection request only seconds later. The client used to await that,
// although its old connection had answered again.
func TestSilentConnectionIsUsedOnceItAnswers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ca, network := tlstest.NewCA(t, "ours"), &outageNetwork{t: t, kind: dropping, frozen: new(atomic.Value)}
		o := &Options{TTL: holdfast.DefaultTTL, TLS: showing(t, ca, ca, tlstest.Certificate{}), Dialer: network.dial}
		client := newClient(t, serveTLS(t, ca, tlstest.Certificate{}, true), o)
		grant := must[*holdfast.Grant](t)(client.Locker().Acquire(t.Context(), "held", holdfast.UntilClose()))
		for outage := 9 * time.Second; outage < 10500*time.Millisecond; outage += 300 * time.Millisecond {
			network.fail(outage)
			<-time.After(outage + 50*time.Millisecond)
			if grant.Deadline() < 10*time.Second {
				t.Fatalf("no renewal just after an outage of %v", outage)
			}
			<-time.After(5 * time.Second)
		}
	})
}

// The check for new credentials counted as a waiting caller, so that a client of DialEnv had no
// patience, and began a handshake with every member.
func TestDialEnvAwaitsOneSlowHandshake(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ca, network := tlstest.NewCA(t, "ours"), newDialRecorder(t)
		setClientEnv(t, ca, startSecureCluster(t, ca))
		_, grant := holdFromEnv(t, &Options{TTL: 30 * time.Second, Dialer: network.dial}, "held")
		<-time.After(time.Second)

		network.charge(3 * time.Second)
		network.reset(0, 0)
		<-time.After(9 * time.Second)
		if dialed, _ := network.dialed(); len(dialed) != 1 || grant.Deadline() < 20*time.Second {
			t.Errorf("dialed %v, and the lease has %v left; want a renewal through one connection", dialed, grant.Deadline())
		}
		network.charge(0)
	})
}
