// Package testbed runs the servers of a benchmark as processes on loopback,
// optionally with TLS or delayed links, and reads their resource use.
package testbed

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"holdfast/internal/harness/port"
)

// Timeout limits every wait for a cluster.
const Timeout = time.Minute

// A Server describes how to run one kind of server.
type Server interface {
	// Command writes any configuration files of n and returns its command line.
	Command(c *Cluster, n *Node) ([]string, error)
	// Status returns n's own view of its state.
	Status(ctx context.Context, c *Cluster, n *Node) (Status, error)
}

// Status is the state of one node.
type Status struct {
	Leads   bool
	Ready   bool
	Applied uint64 // index of the last applied log entry, if known
}

// Config describes a cluster.
type Config struct {
	Size      int
	TLS       bool          // mutual TLS for clients and between members
	RoundTrip time.Duration // added between members, half in each direction
	Pprof     bool          // serve /debug/pprof/
}

// A Cluster is a set of running servers.
type Cluster struct {
	Config
	Nodes     []*Node
	CAFile    string
	ClientTLS *tls.Config // nil without TLS
	HTTP      *http.Client

	server   Server
	cleanups []func()

	mu       sync.Mutex
	leader   *Node // cached by RecentLeader
	leaderAt time.Time
}

// Start starts a cluster in a new directory under parent and waits until every
// node is ready. The caller must call Stop.
func Start(ctx context.Context, s Server, cfg Config, parent string) (*Cluster, error) {
	c := &Cluster{Config: cfg, server: s}
	err := c.prepare(parent)
	if err == nil {
		err = c.start(ctx)
	}
	if err != nil {
		c.Stop()
		return nil, err
	}
	return c, nil
}

// prepare creates the directory, addresses, relays and certificates.
func (c *Cluster) prepare(parent string) error {
	dir, err := os.MkdirTemp(parent, "holdfast-bench-")
	if err != nil {
		return err
	}
	c.cleanups = append(c.cleanups, func() { _ = os.RemoveAll(dir) })
	for i := range c.Size {
		addrs, free, err := port.Reserve(3)
		if err != nil {
			return err
		}
		c.cleanups = append(c.cleanups, free)
		name := fmt.Sprint("n", i+1)
		n := &Node{Name: name, Dir: filepath.Join(dir, name), Client: addrs[0], Peer: addrs[1], PeerListen: addrs[1], Extra: addrs[2]}
		if c.RoundTrip > 0 {
			relay, err := startRelay(n.PeerListen, c.RoundTrip/2)
			if err != nil {
				return err
			}
			c.cleanups = append(c.cleanups, func() { _ = relay.Close() })
			n.Peer = relay.Addr().String()
		}
		c.Nodes = append(c.Nodes, n)
	}
	if c.TLS {
		if err := c.issueCertificates(dir); err != nil {
			return err
		}
	}
	c.HTTP = &http.Client{Transport: &http.Transport{TLSClientConfig: c.ClientTLS.Clone()}}
	c.cleanups = append(c.cleanups, c.HTTP.CloseIdleConnections)
	return nil
}

func (c *Cluster) start(ctx context.Context) (err error) {
	for _, n := range c.Nodes {
		if n.argv, err = c.server.Command(c, n); err != nil {
			return err
		}
		if err := n.Start(); err != nil {
			return err
		}
		c.cleanups = append(c.cleanups, n.Kill)
	}
	for _, n := range c.Nodes {
		if err := c.AwaitReady(ctx, n, 0); err != nil {
			return err
		}
	}
	return nil
}

// Stop kills the servers and removes their data.
func (c *Cluster) Stop() {
	for _, cleanup := range slices.Backward(c.cleanups) {
		cleanup()
	}
	c.cleanups = nil
}

// URL returns the base URL of one of the cluster's addresses.
func (c *Cluster) URL(addr string) string {
	if c.TLS {
		return "https://" + addr
	}
	return "http://" + addr
}

// Each returns f of each node.
func (c *Cluster) Each(f func(*Node) string) []string {
	var all []string
	for _, n := range c.Nodes {
		all = append(all, f(n))
	}
	return all
}

func (c *Cluster) status(ctx context.Context, n *Node) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return c.server.Status(ctx, c, n)
}

// AwaitReady waits until n is ready and has applied the given log index.
func (c *Cluster) AwaitReady(ctx context.Context, n *Node, index uint64) error {
	var last error
	err := Poll(ctx, func() bool {
		var st Status
		st, last = c.status(ctx, n)
		return n.hasExited() || last == nil && st.Ready && st.Applied >= index
	})
	switch {
	case n.hasExited():
		return fmt.Errorf("%s exited unexpectedly:\n%s", n.Name, n.logTail())
	case err != nil:
		return fmt.Errorf("%s is not ready: %w (last status error: %v)\n%s", n.Name, err, last, n.logTail())
	}
	return nil
}

// Leader waits until a node other than except, which may be nil, is the leader.
func (c *Cluster) Leader(ctx context.Context, except *Node) (leader *Node, st Status, err error) {
	err = Poll(ctx, func() bool {
		for _, n := range c.Nodes {
			if n == except {
				continue
			}
			if s, err := c.status(ctx, n); err == nil && s.Leads {
				leader, st = n, s
				return true
			}
		}
		return false
	})
	if err != nil {
		return nil, st, fmt.Errorf("waiting for a leader: %w", err)
	}
	return leader, st, nil
}

// RecentLeader returns a node that was the leader within the last second, so that
// hundreds of new clients share one lookup.
func (c *Cluster) RecentLeader(ctx context.Context) (*Node, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.leaderAt) > time.Second {
		leader, _, err := c.Leader(ctx, nil)
		if err != nil {
			return nil, err
		}
		c.leader, c.leaderAt = leader, time.Now()
	}
	return c.leader, nil
}

// PIDs returns the process IDs of the servers.
func (c *Cluster) PIDs() []int {
	var pids []int
	for _, n := range c.Nodes {
		pids = append(pids, n.process.Pid)
	}
	return pids
}

// Poll calls done every 20 ms until it returns true, for at most [Timeout].
func Poll(ctx context.Context, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	for !done() {
		if err := Wait(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// Wait waits for d. If ctx ends first, it returns the cause.
func Wait(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
