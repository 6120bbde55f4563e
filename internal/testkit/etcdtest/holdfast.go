package etcdtest

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
)

// Holdfast describes three Holdfast members, m0 to m2, that serve the etcd API.
type Holdfast struct {
	Program string
	Flags   []string    // for every member
	TLS     *tls.Config // a client's settings, if Flags turn TLS on
	// Relays allows [Cluster.Isolate]. The members must not use TLS among themselves.
	Relays bool
}

// StartHoldfast builds the holdfast command into dir, and starts a cluster of it.
func StartHoldfast(dir string) (*Cluster, error) {
	path, err := testbin.Build(dir, testbin.HoldfastPackage)
	if err != nil {
		return nil, err
	}
	return Holdfast{Program: path}.Start(dir)
}

// Start is like the function [Start].
func (h Holdfast) Start(dir string) (*Cluster, error) {
	return start(localcluster.Config{
		Dir: filepath.Join(dir, "members"), Command: []string{h.Program, "serve"}, Flags: h.Flags, EtcdAPI: true, Server: holdfast{},
	}, h.Relays, h.TLS)
}

// holdfast answers etcd's health check.
type holdfast struct{ etcd }

// Command implements [localcluster.Server].
func (holdfast) Command(_ *localcluster.Cluster, n *localcluster.Node) ([]string, error) {
	return n.ServeArgs(), nil
}

func (holdfast) signature(n *localcluster.Node) string { return `"name":"` + n.Name + `"` }

// Cut is [Cluster.Isolate], but returns at once and does not wait for a recovery.
func (c *Cluster) Cut(t testing.TB, i int) { c.peers.Isolate(t, i) }

// Signal sends a signal to a member, such as one that freezes it.
func (c *Cluster) Signal(i int, sig os.Signal) error { return c.local.Nodes[i].Signal(sig) }

// NativeAddr returns the address of a Holdfast member's own API.
func (c *Cluster) NativeAddr(i int) string { return c.local.Nodes[i].Client }

// Log returns what a member has printed.
func (c *Cluster) Log(i int) string { return c.local.Nodes[i].Output() }

// Shutdown stops a member cleanly, and returns when it has exited.
func (c *Cluster) Shutdown(t testing.TB, i int) {
	t.Helper()
	testutil.Check(t, c.local.Nodes[i].StopWith(syscall.SIGTERM))
}
