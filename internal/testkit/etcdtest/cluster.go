package etcdtest

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/partition"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
)

// A Cluster is three members that know each other.
type Cluster struct {
	local *localcluster.Cluster
	peers *partition.Network // nil if the members talk directly
}

// program has the go command build etcd, and returns where it is.
// HOLDFAST_TEST_ETCD names another build to test against.
var program = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("HOLDFAST_TEST_ETCD"); path != "" {
		return path, nil
	}
	return testbin.Tool("go.etcd.io/etcd/server/v3")
})

// Start starts a cluster with its data below dir, and waits until it answers.
// Each member also gets the flags. The caller stops it.
func Start(dir string, flags ...string) (*Cluster, error) { return startEtcd(dir, false, flags) }

// StartWithRelays is [Start] for a test that calls [Cluster.Isolate].
func StartWithRelays(dir string, flags ...string) (*Cluster, error) {
	return startEtcd(dir, true, flags)
}

func startEtcd(dir string, relays bool, flags []string) (*Cluster, error) {
	path, err := program()
	if err != nil {
		return nil, err
	}
	return start(localcluster.Config{Dir: filepath.Join(dir, "etcd"), Command: []string{path}, Flags: flags, Server: etcd{}}, relays, nil)
}

// A server is etcd or Holdfast.
type server interface {
	localcluster.Server
	// signature returns text that n sends at the start of each connection to a peer.
	signature(n *localcluster.Node) string
}

type etcd struct{}

// Command implements [localcluster.Server].
func (etcd) Command(c *localcluster.Cluster, n *localcluster.Node) ([]string, error) {
	members := c.Each(func(n *localcluster.Node) string { return n.Name + "=" + c.URL(n.Peer) })
	return slices.Concat(n.Command, []string{
		"--name", n.Name, "--data-dir", n.Dir, "--listen-client-urls", c.URL(n.Etcd), "--advertise-client-urls", c.URL(n.Etcd),
		"--listen-peer-urls", c.URL(n.PeerListen), "--initial-advertise-peer-urls", c.URL(n.Peer),
		"--initial-cluster", strings.Join(members, ","), "--unsafe-no-fsync", "--log-level", "warn",
	}, n.Flags), nil
}

// Status implements [localcluster.Server]. A member is ready if it can serve a read.
func (etcd) Status(ctx context.Context, c *localcluster.Cluster, n *localcluster.Node) (*localcluster.Status, error) {
	page, err := c.Get(ctx, n.Etcd, "/health")
	return &localcluster.Status{Ready: bytes.Contains(page, []byte(`"health":"true"`))}, err
}

func (etcd) signature(n *localcluster.Node) string { return "X-Peerurls: http://" + n.Peer + "\r\n" }

// start starts the members m0 to m2. The flags in cfg must match clientTLS.
func start(cfg localcluster.Config, relays bool, clientTLS *tls.Config) (_ *Cluster, err error) {
	c := &Cluster{}
	if relays {
		c.peers = partition.New()
	}
	defer func() {
		if err != nil {
			c.Stop()
		}
	}()
	prepared := make(chan struct{}) // the relays run before c.local is set
	sender := func(first []byte) int {
		<-prepared
		return slices.IndexFunc(c.local.Nodes, func(n *localcluster.Node) bool {
			return bytes.Contains(first, []byte(cfg.Server.(server).signature(n)))
		})
	}
	cfg.Size, cfg.Timeout = 3, 2*time.Minute
	cfg.Prepare = func(i int, n *localcluster.Node) (err error) {
		n.Name = fmt.Sprint("m", i)
		if cfg.Server == (etcd{}) {
			n.Client = n.Etcd // it has no other API
		}
		if relays {
			n.PeerListen = n.Peer
			n.Peer, err = c.peers.Relay(n.PeerListen, i, sender)
		}
		return err
	}
	if c.local, err = localcluster.New(cfg); err != nil {
		return nil, err
	}
	close(prepared)
	c.local.TLS = clientTLS != nil
	c.local.HTTP = &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: clientTLS}, Timeout: c.local.StatusTimeout}
	if err := c.local.Start(context.Background(), c.local.Nodes...); err != nil {
		return nil, err
	}
	return c, nil
}

// Isolate cuts a member from its peers until the test ends, and returns when the
// others have a leader.
func (c *Cluster) Isolate(t testing.TB, i int) {
	t.Helper()
	t.Cleanup(func() { c.Restart(t) })
	c.peers.Isolate(t, i)
	c.await(t, "another leader", func(context.Context) bool { return c.Leader(t) != i })
}

// Endpoints are the addresses of all members, host and port.
func (c *Cluster) Endpoints() []string {
	return c.local.Each(func(n *localcluster.Node) string { return n.Etcd })
}

// Kill kills a member, as a crash would, and returns when it is dead.
func (c *Cluster) Kill(i int) { c.local.Nodes[i].Kill() }

// KillAll kills all members.
func (c *Cluster) KillAll() { c.local.KillAll() }

// Rewind sets all members back to the data that they had before between was
// called, as a restore from copies of their directories does: the cluster keeps
// its ID, and forgets what happened since.
func (c *Cluster) Rewind(t testing.TB, between func()) {
	t.Helper()
	saved := c.local.Dir + ".saved"
	c.KillAll()
	// Most of a log's file is still empty: a sparse copy leaves that out.
	if out, err := exec.Command("cp", "-r", "--sparse=always", c.local.Dir, saved).CombinedOutput(); err != nil {
		t.Fatalf("etcdtest: copy the data: %v\n%s", err, out)
	}
	c.Restart(t)
	between()
	c.KillAll()
	testutil.Check(t, errors.Join(os.RemoveAll(c.local.Dir), os.Rename(saved, c.local.Dir)))
	c.Restart(t)
}

// Restart starts the members that are dead, and returns when all are ready.
func (c *Cluster) Restart(t testing.TB) {
	t.Helper()
	testutil.Check(t, c.local.Start(context.Background(), slices.DeleteFunc(c.local.Others(), (*localcluster.Node).Running)...))
	for _, n := range c.local.Nodes {
		if _, err := n.AwaitReady(context.Background(), 0); err != nil {
			t.Fatal(err)
		}
	}
}

// Stop kills all members.
func (c *Cluster) Stop() {
	if c.local != nil {
		c.local.Close()
	}
	if c.peers != nil {
		c.peers.Close()
	}
}

// Leader is the number of the member that leads.
func (c *Cluster) Leader(t testing.TB) (leader int) {
	t.Helper()
	c.await(t, "a leader", func(ctx context.Context) bool {
		leader = slices.IndexFunc(c.local.Nodes, func(n *localcluster.Node) bool {
			metrics, _ := c.local.Get(ctx, n.Client, "/metrics") // a dead member is not the leader
			return bytes.Contains(metrics, []byte("_is_leader 1\n"))
		})
		return leader >= 0
	})
	return leader
}

func (c *Cluster) await(t testing.TB, what string, cond func(context.Context) bool) {
	t.Helper()
	testutil.Check(t, c.local.Await(context.Background(), what, cond))
}
