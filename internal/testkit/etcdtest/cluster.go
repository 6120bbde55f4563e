package etcdtest

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/partition"
)

// A Cluster is three members that know each other.
type Cluster struct {
	program string
	dir     string
	members []*member
	peers   *partition.Network // nil if the members talk directly
	free    func()             // gives the ports back
}

// member is one process, and how to start it again.
type member struct {
	addr, peer string      // host and port, for clients and for members
	advertised string      // the URL that its peers dial
	native     string      // of a Holdfast member's own API
	tls        *tls.Config // for a client; nil without TLS
	proc.Program
}

// program has the go command build etcd, and returns where it is.
// HOLDFAST_TEST_ETCD names another build to test against.
var program = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("HOLDFAST_TEST_ETCD"); path != "" {
		return path, nil
	}
	mod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("etcdtest: go env GOMOD: %w", err)
	}
	tools := filepath.Join(filepath.Dir(strings.TrimSpace(string(mod))), "internal", "tools")
	build := exec.Command("go", "-C", tools, "tool", "-n", "go.etcd.io/etcd/server/v3")
	var errs bytes.Buffer
	build.Stderr = &errs
	path, err := build.Output()
	if err != nil {
		return "", fmt.Errorf("etcdtest: %v: %w\n%s", build, err, errs.String())
	}
	return strings.TrimSpace(string(path)), nil
})

// Start starts a cluster with its data below dir, and waits until it answers.
// Each member also gets the flags. The caller stops it.
func Start(dir string, flags ...string) (*Cluster, error) { return start(dir, nil, flags) }

// StartWithRelays is [Start] for a test that calls [Cluster.Isolate].
func StartWithRelays(dir string, flags ...string) (*Cluster, error) {
	return start(dir, partition.New(), flags)
}

func start(dir string, peers *partition.Network, flags []string) (*Cluster, error) {
	path, err := program()
	if err != nil {
		return nil, err
	}
	c := &Cluster{program: path, dir: filepath.Join(dir, "etcd"), peers: peers}
	if err := c.start(flags); err != nil {
		c.Stop()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) start(flags []string) error {
	const size = 3
	ports, free, err := port.Reserve(2 * size)
	if err != nil {
		return err
	}
	c.free = free
	var all []string
	listed := make(chan struct{}) // the relays run before c.members is complete
	sender := func(request []byte) int { <-listed; return c.sender(request) }
	for i := range size {
		m := &member{addr: ports[2*i], peer: ports[2*i+1]}
		c.members = append(c.members, m)
		addr := m.peer
		if c.peers != nil {
			if addr, err = c.peers.Relay(m.peer, i, sender); err != nil {
				return err
			}
		}
		m.advertised = "http://" + addr
		all = append(all, fmt.Sprintf("m%d=%s", i, m.advertised))
	}
	close(listed)
	for i, m := range c.members {
		client, peer := "http://"+m.addr, "http://"+m.peer
		m.Args = []string{
			c.program, "--name", fmt.Sprint("m", i), "--data-dir", filepath.Join(c.dir, fmt.Sprint("m", i)),
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", m.advertised,
			"--initial-cluster", strings.Join(all, ","), "--unsafe-no-fsync", "--log-level", "warn",
		}
		m.Args = append(m.Args, flags...)
		if err := m.Start(); err != nil {
			return err
		}
	}
	return c.ready()
}

// sender returns the member that names itself in the header of a peer request.
func (c *Cluster) sender(request []byte) int {
	return slices.IndexFunc(c.members, func(m *member) bool {
		return bytes.Contains(request, []byte("X-Peerurls: "+m.advertised+"\r\n"))
	})
}

// Isolate cuts a member from its peers until the test ends, and returns when the
// others have a leader.
func (c *Cluster) Isolate(t testing.TB, i int) {
	t.Helper()
	t.Cleanup(func() { c.Restart(t) })
	c.peers.Isolate(t, i)
	if err := c.members[i].Await("another leader", func() bool { return c.Leader(t) != i }); err != nil {
		t.Fatal(err)
	}
}

// Endpoints are the addresses of all members, host and port.
func (c *Cluster) Endpoints() []string {
	var all []string
	for _, m := range c.members {
		all = append(all, m.addr)
	}
	return all
}

// Kill kills a member, as a crash would, and returns when it is dead.
func (c *Cluster) Kill(i int) { _ = c.members[i].Stop() }

// KillAll kills all members.
func (c *Cluster) KillAll() {
	for i := range c.members {
		c.Kill(i)
	}
}

// Rewind sets all members back to the data that they had before between was
// called, as a restore from copies of their directories does: the cluster keeps
// its ID, and forgets what happened since.
func (c *Cluster) Rewind(t testing.TB, between func()) {
	t.Helper()
	saved := c.dir + ".saved"
	c.KillAll()
	// Most of a log's file is still empty: a sparse copy leaves that out.
	if out, err := exec.Command("cp", "-r", "--sparse=always", c.dir, saved).CombinedOutput(); err != nil {
		t.Fatalf("etcdtest: copy the data: %v\n%s", err, out)
	}
	c.Restart(t)
	between()
	c.KillAll()
	if err := errors.Join(os.RemoveAll(c.dir), os.Rename(saved, c.dir)); err != nil {
		t.Fatal(err)
	}
	c.Restart(t)
}

// Restart starts the members that are dead, and returns when all are ready.
func (c *Cluster) Restart(t testing.TB) {
	t.Helper()
	for _, m := range c.members {
		if m.Running() {
			continue
		}
		if err := m.Start(); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.ready(); err != nil {
		t.Fatal(err)
	}
}

// Stop kills all members.
func (c *Cluster) Stop() {
	c.KillAll()
	if c.peers != nil {
		c.peers.Close()
	}
	if c.free != nil {
		c.free()
	}
}

// Leader is the number of the member that leads.
func (c *Cluster) Leader(t testing.TB) int {
	t.Helper()
	leader := -1
	running := max(0, slices.IndexFunc(c.members, (*member).Running))
	err := c.members[running].Await("a leader", func() bool {
		for i, m := range c.members {
			if strings.Contains(m.get(cmp.Or(m.native, m.addr)+"/metrics"), "_is_leader 1\n") {
				leader = i
				return true
			}
		}
		return false
	})
	if err != nil {
		t.Fatal(err)
	}
	return leader
}

// ready waits until every member can answer for the cluster.
func (c *Cluster) ready() error {
	for _, m := range c.members {
		if err := m.Await("a read", func() bool { return strings.Contains(m.get(m.addr+"/health"), `"health":"true"`) }); err != nil {
			return err
		}
	}
	return nil
}

// get returns a page that needs no login, or "" if the member does not answer.
func (m *member) get(location string) string {
	scheme := "http://"
	if m.tls != nil {
		scheme = "https://"
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: m.tls}, Timeout: 5 * time.Second}
	r, err := client.Get(scheme + location)
	if err != nil {
		return ""
	}
	defer r.Body.Close()
	page, _ := io.ReadAll(r.Body)
	return string(page)
}
