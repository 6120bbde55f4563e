//go:build integration && linux

package conformance

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testwait"
)

// The scenarios in this file test that a client finds its service, whatever happens to
// members, names and connections.

// replacedMembers: a client that was given one address keeps its lock after that member and
// all the others have been replaced.
func replacedMembers(s *stage) {
	s.use(startCluster(s.T), "")
	old := slices.Clone(s.cluster.Nodes)
	var a *actor
	if s.language.json {
		p := newProxy(s, "127.0.0.1")
		a = s.startWith(longTTL, p, "HOLDFAST_SERVER="+p.addrs[0])
	} else {
		a = s.startWith(longTTL, nil, "HOLDFAST_SERVER="+old[0].Client)
	}
	g := a.hold(command{})
	successor := s.addMember(a.proxy)
	if s.language.unary { // it is sent no notice, and asks from time to time
		before := len(a.proxy.seen("ClusterStatus"))
		s.until("the client to ask for the members", func() bool {
			return slices.ContainsFunc(a.proxy.seen("ClusterStatus")[before:], func(c call) bool { return c.delivered.ok() })
		})
	}
	for _, n := range old {
		s.until(n.Name+" to be removed", func() bool {
			_, err := s.rival.RemoveMember(s.ctx, n.Name, 0, "test")
			return err == nil || strings.Contains(err.Error(), "no member")
		})
		n.Kill()
	}
	s.cluster.Nodes = []*localcluster.Node{successor}
	s.use(s.cluster, "")
	a.hold(command{Lock: s.lock + "/other"}).release()
	if a.proxy != nil {
		a.proxy.awaitRenewal()
	}
	g.valid()
	g.release()
}

// addMember adds a voter to the stage's cluster, and to the proxy if that is not nil.
func (s *stage) addMember(p *proxy) *localcluster.Node {
	peers := s.cluster.Each(func(n *localcluster.Node) string { return n.Peer })
	n := must(s.cluster.AddNode())(s)
	if p != nil {
		p.addFront(n)
	}
	n.Flags = append(n.Flags, "--log-level", "info", "--join", strings.Join(peers, ","))
	check(s, n.Start())
	var words []string // the name, ID and peer address that the node's log asks for
	s.until("the new node to print its ID", func() bool {
		_, rest, _ := strings.Cut(n.Output(), "holdfast cluster add ")
		words = strings.FieldsFunc(rest, func(r rune) bool { return strings.ContainsRune(" \"\n\\", r) })
		return len(words) >= 3
	})
	s.holdfast(append([]string{"cluster", "add"}, words[:3]...)...)
	s.until("the new node to vote", func() bool {
		status, err := s.rival.ClusterStatus(s.ctx, cluster.ClusterStatusOptions{})
		return err == nil && slices.ContainsFunc(status.Members, func(m cluster.Member) bool { return m.Name == n.Name && !m.Learner })
	})
	return n
}

// foreignServer: a server of another service takes over the leader's address. It would call
// the session lost, and grant a lock that is held.
func foreignServer(s *stage) {
	s.use(startCluster(s.T), "")
	a := s.start(longTTL)
	g := a.anchor()
	holder := s.rivalHolds()
	old := s.leader()
	foreign, _, err := shared.Leader(s.ctx)
	check(s, err)
	for _, f := range a.proxy.allFronts() {
		if f.server == old.Client {
			f.upstream.Store(new(shared.URL(foreign.Client)))
		}
	}
	old.Kill()
	s.leader(old)
	a.proxy.awaitRenewal()
	a.begin(command{WaitMs: new(0)}).fails("Busy", "Unavailable")
	g.valid()
	g.release()
	holder.release()
	again := a.hold(command{})
	again.valid()
	again.release()
}

// pinnedDomain: a client that is told its service's domain takes no lock from another.
func pinnedDomain(s *stage) {
	server := "HOLDFAST_SERVER=" + s.route()
	other := s.startWith(longTTL, nil, server, "HOLDFAST_SERVICE_DOMAIN="+strings.Repeat("1", 32))
	if e := other.begin(command{}).outcome(); e.Event != "failed" || !strings.Contains(e.Message, "domain") {
		s.Errorf("got %+v, want an error that names the domain", e)
	}
	own := must(s.leader().Status(s.ctx))(s).GetDomain()
	s.startWith(longTTL, nil, server, "HOLDFAST_SERVICE_DOMAIN="+own).hold(command{}).release()
}

// privateHosts gives the stage's adapters a hosts file of their own as their only resolver,
// and returns the function that sets its text.
func (s *stage) privateHosts() (set func(text string)) {
	dir := s.TempDir()
	hosts, nsswitch := filepath.Join(dir, "hosts"), filepath.Join(dir, "nsswitch.conf")
	check(s, os.WriteFile(nsswitch, []byte("passwd: files\ngroup: files\nhosts: files\n"), 0o600))
	const mount = `mount --bind "$1" /etc/hosts && mount --bind "$2" /etc/nsswitch.conf && shift 2 && exec "$@"`
	s.wrapper = []string{"unshare", "--map-root-user", "--mount", "sh", "-c", mount, "sh", hosts, nsswitch}
	return func(text string) { check(s, os.WriteFile(hosts, []byte(text), 0o600)) }
}

// dnsOutage: no name resolves any more when the leader dies. The client must already have
// the addresses of the members that it has never used.
func dnsOutage(s *stage) {
	s.use(startCluster(s.T), "")
	setHosts := s.privateHosts()
	setHosts("127.0.0.1 members.test\n")
	p := newProxy(s, "members.test")
	a := s.startWith(longTTL, p, "HOLDFAST_SERVER="+strings.Join(p.addrs, ","), "JAVA_TOOL_OPTIONS=-Dsun.net.inetaddr.ttl=0")
	g := a.hold(command{})
	p.awaitRenewal()
	setHosts("")
	old := s.leader()
	old.Kill()
	s.leader(old)
	a.hold(command{Lock: s.lock + "/other"}).release()
	p.awaitRenewal()
	g.valid()
	g.release()
}

// everyAddressOfAName: the name's first address accepts connections and never answers, and
// its second one refuses them.
func everyAddressOfAName(s *stage) {
	s.privateHosts()("127.0.0.2 members.test\n127.0.0.3 members.test\n127.0.0.1 members.test\n")
	p := newProxy(s, "members.test")
	_, port, _ := net.SplitHostPort(p.addrs[0])
	silent := must(net.Listen("tcp", "127.0.0.2:"+port))(s)
	s.Cleanup(func() { silent.Close() })
	a := s.startWith(longTTL, p, "HOLDFAST_SERVER="+p.addrs[0], "RESOLV_MULTI=on")
	a.hold(command{}).release()
}

// hugeTTL makes a timeout that grows with the TTL outlast the test's patience.
const hugeTTL = 10 * time.Hour

// frozenMemberAndLongTTL: a client leaves a frozen leader for a new call and for a wait,
// however long its TTL is.
func frozenMemberAndLongTTL(s *stage) {
	s.use(startCluster(s.T), "")
	a := s.start(hugeTTL)
	holder := s.rivalHolds()
	a.anchor().release() // opens the session
	waiter := a.queue(command{})
	old := s.leader()
	check(s, old.Process().Pause(s.ctx))
	began := time.Now()
	call := a.begin(command{Lock: s.lock + "/other"})
	s.leader(old)
	holder.release()
	waiter.granted().release()
	call.granted().release()
	s.Logf("grants resumed after %v", time.Since(began))
}

// silentConnection: the network drops everything on one connection, without a reset.
func silentConnection(s *stage) {
	a := s.start(hugeTTL)
	anchor := a.anchor()
	for _, method := range []string{"Acquire", "Release"} {
		a.proxy.on(method, func(c *call, n int) *response {
			if n == 1 {
				return swallow(c, n)
			}
			return c.forward()
		})
		a.hold(command{}).leave()
		s.awaitFree()
	}
	anchor.release()
}

// timeoutsGrow: every call takes longer than a first attempt may. A client that kept its
// timeout would never see a response.
func timeoutsGrow(s *stage) {
	a := s.start(2 * time.Minute)
	for _, method := range []string{"OpenSession", "Acquire"} {
		a.proxy.on(method, func(c *call, _ int) *response {
			res := c.forward()
			c.delay(6 * time.Second)
			return res
		})
	}
	g := a.begin(command{}).granted()
	g.valid()
	g.release()
}

// TestSlowDisks has every client open a session and hold a lock while each sync takes 1.5 s,
// which docs/reference/guarantees.md allows for a TTL of 15 s or more.
func TestSlowDisks(t *testing.T) {
	t.Parallel()
	c := startCluster(t, func(c *localcluster.Config) { c.Flags = append(c.Flags, "--election-timeout", "5s") })
	slowDown := sync.OnceFunc(func() {
		for _, n := range c.Nodes {
			delaySyncs(t, n, 1500*time.Millisecond)
		}
	})
	together(t, slices.DeleteFunc(variants(), func(l language) bool { return l.double }), c, longTTL, func(a *actor) {
		slowDown()
		began := time.Now()
		g := a.begin(command{}).granted()
		if took := time.Since(began); took < 1500*time.Millisecond {
			a.s.Errorf("a grant took only %v, so the disks are not slow", took)
		}
		g.valid()
		g.release()
		a.leavesSession = true // closing waits for a short time only
	})
}

func delaySyncs(t *testing.T, n *localcluster.Node, delay time.Duration) {
	const syncs = "fsync,fdatasync"
	strace := &proc.Program{StopSignal: syscall.SIGTERM, Args: []string{
		"strace", "-f", "-o", os.DevNull, "-e", "trace=" + syncs, "-e", "signal=none",
		"-e", fmt.Sprintf("inject=%s:delay_exit=%d", syncs, delay.Microseconds()), "-p", strconv.Itoa(n.Process().PID()),
	}}
	check(t, strace.Start())
	t.Cleanup(func() { _ = strace.Stop() })
	testwait.Until(t, "strace to attach", func() bool { return strings.Contains(strace.Output(), " attached") })
}
