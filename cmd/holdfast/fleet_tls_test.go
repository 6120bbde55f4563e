//go:build integration

package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/clustercmd"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/engine/cluster"
	"holdfast/internal/base/tlsfiles"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/tlstest"
)

// A certFleet is a cluster of three nodes whose ports speak TLS. Node n1 shows
// port-n1.pem to clients and n1.pem to members; the client shows client.pem.
// Who signs is in clients.pem and members.pem.
type certFleet struct {
	*fleet
	dir string
	env []string // of commands
}

func (p *certFleet) path(name string) string { return filepath.Join(p.dir, name) }

// issue puts a new certificate and its key into the place of the old ones.
func (p *certFleet) issue(ca *tlstest.CA, name string, c tlstest.Certificate) {
	cert, key := ca.Issue(c)
	tlstest.Replace(p.t, p.path(name+".pem"), cert)
	tlstest.Replace(p.t, p.path(name+".key"), key)
}

// issueAll does it for everybody.
func (p *certFleet) issueAll(clients, members *tlstest.CA) {
	for _, name := range []string{"n1", "n2", "n3"} {
		p.issue(clients, "port-"+name, tlstest.Certificate{})
		p.issue(members, name, tlstest.Certificate{DNSNames: []string{name}})
	}
	p.issue(clients, "client", tlstest.Certificate{CommonName: "ann"})
}

// trust says whose certificates are accepted.
func (p *certFleet) trust(file string, cas ...*tlstest.CA) {
	var all []byte
	for _, ca := range cas {
		all = append(all, ca.PEM()...)
	}
	tlstest.Replace(p.t, p.path(file), all)
}

func newCertFleet(t *testing.T, clients, members *tlstest.CA) *certFleet {
	t.Helper()
	p := &certFleet{dir: t.TempDir()}
	p.fleet = prepareFleet(t, 3, func(n *localcluster.Node) {
		n.Flags = []string{
			"--cert", p.path("port-" + n.Name + ".pem"), "--key", p.path("port-" + n.Name + ".key"), "--ca", p.path("clients.pem"),
			"--peer-cert", p.path(n.Name + ".pem"), "--peer-key", p.path(n.Name + ".key"), "--peer-ca", p.path("members.pem"),
		}
	})
	p.trust("clients.pem", clients)
	p.trust("members.pem", members)
	p.issueAll(clients, members)
	for _, n := range p.Nodes {
		p.begin(n)
	}
	p.env = []string{
		remote.EnvServer + "=" + p.Endpoints(), "HOLDFAST_CA=" + p.path("clients.pem"),
		"HOLDFAST_CERT=" + p.path("client.pem"), "HOLDFAST_KEY=" + p.path("client.key"),
	}
	p.ready(3)
	return p
}

// ready waits until so many nodes are, and returns which one leads.
func (p *certFleet) ready(nodes int) (leader string) {
	t := p.t
	t.Helper()
	eventually(t, fmt.Sprintf("%d nodes that are ready", nodes), func() bool {
		c := start(t, p.env, "cluster", "status", "-o", "json")
		var seen clustercmd.ClusterJSON
		if c.wait() != 0 || json.Unmarshal([]byte(c.stdout.String()), &seen) != nil {
			return false
		}
		ready := 0
		for _, m := range seen.Members {
			if m.Ready != nil && *m.Ready {
				ready++
			}
			if m.Role == "leader" {
				leader = m.Name
			}
		}
		return ready == nodes && leader != ""
	})
	return leader
}

// named is the node with a name.
func (p *certFleet) named(name string) *localcluster.Node {
	i, _ := strconv.Atoi(name[1:])
	return p.Nodes[i-1]
}

// shows waits until a port shows the certificate in a file to whoever connects.
func (p *certFleet) shows(addr, file string) {
	t := p.t
	t.Helper()
	eventually(t, addr+" with the certificate of "+file, func() bool {
		pair, err := tls.LoadX509KeyPair(p.path("client.pem"), p.path("client.key"))
		if err != nil {
			t.Fatal(err)
		}
		c, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}})
		if err != nil {
			return false
		}
		defer c.Close()
		want, _ := pem.Decode([]byte(readFile(p.path(file))))
		return bytes.Equal(c.ConnectionState().PeerCertificates[0].Raw, want.Bytes)
	})
}

// showAll waits until all ports show what is in the files.
func (p *certFleet) showAll() {
	p.t.Helper()
	for i, n := range p.Nodes {
		p.shows(n.Client, fmt.Sprintf("port-n%d.pem", i+1))
		p.shows(n.Peer, fmt.Sprintf("n%d.pem", i+1))
	}
}

// refuses checks that a port accepts nobody with this certificate.
func (p *certFleet) refuses(addr string, cert, key []byte) {
	t := p.t
	t.Helper()
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	c, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2"}})
	if err == nil {
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(patience))
		_, err = io.Copy(io.Discard, c)
	}
	if err == nil || !strings.Contains(err.Error(), "remote error: tls: ") {
		t.Errorf("%s, and a certificate that it must refuse: %v", addr, err)
	}
}

// anew does something to the files, and waits until each node has read them
// for that use.
func (p *certFleet) anew(use string, change func()) {
	p.t.Helper()
	reads := func(n *localcluster.Node) int {
		return strings.Count(n.Output(), `"certificates reloaded" use=`+use)
	}
	var before []int
	for _, n := range p.Nodes {
		before = append(before, reads(n))
	}
	change()
	for i, n := range p.Nodes {
		eventually(p.t, "the files of "+use+" at each node", func() bool { return reads(n) > before[i] })
	}
}

// metric is one number of a node.
func (p *certFleet) metric(n *localcluster.Node, name string) float64 {
	t := p.t
	t.Helper()
	p.TLS, p.HTTP = true, &http.Client{Transport: &http.Transport{TLSClientConfig: p.client()(), DisableKeepAlives: true}, Timeout: patience}
	all, err := n.Metrics(t.Context())
	value, ok := all[name]
	if !ok {
		t.Fatalf("no metric %s: %v", name, err)
	}
	return value
}

// client is how a client of the library speaks to the nodes: with the files as
// they are at each new connection.
func (p *certFleet) client() func() *tls.Config {
	p.t.Helper()
	set, err := tlsfiles.Open(tlsfiles.Files{Cert: p.path("client.pem"), Key: p.path("client.key"), CA: p.path("clients.pem")}, tlsfiles.Options{Role: tlsfiles.Client})
	if err != nil {
		p.t.Fatal(err)
	}
	return set.Client
}

// A certLoad is who works while certificates are replaced.
type certLoad struct {
	*crash
	p        *certFleet
	kept     *holdfast.Grant
	command  *program
	sessions string
}

func (p *certFleet) work() *certLoad {
	t := p.t
	t.Helper()
	client, err := cluster.Dial(t.Context(), p.Endpoints(), &cluster.Options{Label: "certificates test", TLSNow: p.client()})
	if err != nil {
		t.Fatal(err)
	}
	l := &certLoad{p: p, crash: &crash{t: t, client: client, stop: make(chan struct{}), fails: make(chan error, 64)}}
	if l.kept, err = client.Acquire(t.Context(), "kept", cluster.AcquireOptions{Value: []byte("value")}); err != nil {
		t.Fatal(err)
	}
	l.command = start(t, p.env, "run", "kept/run", "--", "sleep", "1000")
	eventually(t, "the command's lock", func() bool {
		l, err := client.Get(t.Context(), "kept/run", cluster.GetOptions{})
		return err == nil && len(l.Holders) == 1
	})
	for i := range 4 {
		l.wg.Go(func() { l.crash.work(fmt.Sprintf("shared/%d", i/2)) })
	}
	l.sessions = l.open()
	return l
}

// open are the sessions.
func (l *certLoad) open() string {
	l.t.Helper()
	var ids []string
	for s, err := range l.client.Sessions(l.t.Context(), cluster.ListOptions{}) {
		if err != nil {
			l.t.Fatal(err)
		}
		ids = append(ids, fmt.Sprintf("%d %s holds %d", s.ID, s.Label, len(slices.DeleteFunc(s.Holds, func(n string) bool { return !strings.HasPrefix(n, "kept") }))))
	}
	slices.Sort(ids)
	return strings.Join(ids, "\n")
}

func (l *certLoad) check(what string) {
	t := l.t
	t.Helper()
	from := l.grants.Load()
	eventually(t, "progress "+what, func() bool { return l.grants.Load() >= from+10 || len(l.fails) > 0 })
	l.holdsStill(l.kept, 0)
	if now := l.open(); now != l.sessions {
		t.Errorf("%s, the sessions are\n%s\nand were\n%s", what, now, l.sessions)
	}
	if l.command.ended() {
		t.Errorf("%s: the command has ended: %s", what, l.command.stderr)
	}
	if s := clusterStatus(t, l.p.env, "--hash"); s.HashesEqual == nil || !*s.HashesEqual {
		t.Errorf("%s: %+v", what, s)
	}
}

func (l *certLoad) end() {
	t := l.t
	t.Helper()
	close(l.stop)
	l.wg.Wait()
	close(l.fails)
	for err := range l.fails {
		t.Error(err)
	}
	l.command.signal(15)
	l.command.expect(143)
	if err := l.kept.Release(context.Background()); err != nil {
		t.Error(err)
	}
	_ = lockertest.Close(l.client)
	t.Logf("%d grants acknowledged, highest token %d", l.grants.Load(), l.acked.Load())
}

// Certificates of clients, of the ports and of members are replaced on three
// nodes under load: by others of the same CA, then by those of another CA, as
// docs/operate/certificates.md says. Whoever is connected stays so, and whoever connects
// afterwards sees the new ones.
//
// It is not parallel: its load would be one for the tests that measure times.
func TestCertificatesReplacedOnThreeNodes(t *testing.T) {
	clients, members := tlstest.NewCA(t, "clients"), tlstest.NewCA(t, "members")
	p := newCertFleet(t, clients, members)
	l := p.work()
	p.issueAll(clients, members)
	p.showAll()
	l.check("new certificates of the same CA")

	clients2, members2 := tlstest.NewCA(t, "the next for clients"), tlstest.NewCA(t, "the next for members")
	oldCert, oldKey := clients.Issue(tlstest.Certificate{})
	oldMember, oldMemberKey := members.Issue(tlstest.Certificate{DNSNames: []string{"n1"}})
	p.anew("server", func() {
		p.anew("peer", func() {
			p.trust("clients.pem", clients, clients2)
			p.trust("members.pem", members, members2)
		})
	})
	p.issueAll(clients2, members2)
	p.showAll()
	l.check("certificates of the next CA")
	dead := p.named(p.ready(3)) // all lines to the next leader are made anew
	p.kill(dead)
	p.begin(dead)
	p.ready(3)
	l.check("a leader that died between both CAs")

	p.anew("server", func() {
		p.anew("peer", func() {
			p.trust("clients.pem", clients2)
			p.trust("members.pem", members2)
		})
	})
	for _, n := range p.Nodes {
		p.refuses(n.Client, oldCert, oldKey)
		p.refuses(n.Peer, oldMember, oldMemberKey)
	}
	l.check("the old CA gone")
	dead = p.named(p.ready(3))
	p.kill(dead)
	p.begin(dead)
	p.ready(3)
	l.check("a leader that died after the old CA was gone")
	l.end()
}

// again kills a node and starts it anew: all its lines are made anew.
func (p *certFleet) again(n *localcluster.Node) {
	p.kill(n)
	p.begin(n)
}

// logs waits until a node's log has a text.
func (p *fleet) logs(n *localcluster.Node, text string) {
	p.t.Helper()
	eventually(p.t, "a log with "+text, func() bool { return strings.Contains(n.Output(), text) })
}

// A member keeps its certificate when another member's is put in its place, and
// does not start with that. One whose certificate has expired is kept out as
// soon as its lines are made anew; the others go on, and it is a member again,
// without a restart, once its files are right.
//
// It is not parallel: its load would be one for the tests that measure times.
func TestMemberWithAWrongCertificate(t *testing.T) {
	clients, members := tlstest.NewCA(t, "clients"), tlstest.NewCA(t, "members")
	p := newCertFleet(t, clients, members)
	l := p.work()
	n1, n3 := p.Nodes[0], p.Nodes[2]
	run(t, 0, p.env, "cluster", "transfer", "n2")

	good := readFile(p.path("n3.pem"))
	p.issue(members, "n3", tlstest.Certificate{DNSNames: []string{"n2"}})
	p.logs(n3, `names [\"n2\"], and this server is \"n3\"`)
	l.check("another member's certificate in the file")
	tlstest.Replace(t, p.path("kept.pem"), []byte(good))
	p.again(n1)
	p.shows(n3.Peer, "kept.pem")
	p.ready(3)
	l.check("the one that was kept, and lines that are made anew")
	p.kill(n3)
	p.begin(n3)
	p.exits(n3, exit.Permanent, "subjectAltName = DNS:n3")
	p.issue(members, "n3", tlstest.Certificate{DNSNames: []string{"n3"}})
	p.begin(n3)
	p.ready(3)
	l.check("its own certificate again")

	run(t, 0, p.env, "cluster", "transfer", "n2")
	// The node must load the files before they expire. Its first poll may find the new
	// certificate beside the old key.
	end := time.Now().Add(4 * tlsfiles.Every)
	p.issue(members, "n3", tlstest.Certificate{DNSNames: []string{"n3"}, NotAfter: end})
	p.issue(clients, "port-n3", tlstest.Certificate{NotAfter: end})
	p.logs(n3, "a certificate expires soon")
	for use, file := range map[string]string{"peer": p.path("n3.pem"), "server": p.path("port-n3.pem")} {
		p.logs(n3, `EXPIRED and will be refused: replace the file; it is reloaded without a restart" use=`+use+" file="+file)
	}
	l.check("an expired certificate, and the lines that stand")
	p.again(n1)
	p.logs(n1, "certificate has expired")
	run(t, exit.Unreachable, append(p.env, remote.EnvServer+"="+n3.Client), "lock", "list").says("expired")
	p.issue(clients, "port-n3", tlstest.Certificate{})
	p.shows(n3.Client, "port-n3.pem")
	if at := p.metric(n3, `holdfast_certificate_expiry_timestamp_seconds{file="cert",use="peer"}`); at > float64(time.Now().Unix()) || at < float64(end.Unix()-1) {
		t.Errorf("the metric says %f, the certificate of members expired at %d", at, end.Unix())
	}
	p.issue(members, "n3", tlstest.Certificate{DNSNames: []string{"n3"}})
	p.shows(n3.Peer, "n3.pem")
	p.ready(3)
	run(t, 0, p.env, "cluster", "transfer", "n3")
	l.check("a certificate that was renewed too late")
	l.end()
}
