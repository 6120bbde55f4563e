// Package localcluster runs a cluster of server processes on this machine, for tests,
// benchmarks and demonstrations. It reserves the ports, issues the certificates, builds
// the command lines, and waits for nodes and leaders.
package localcluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/internal/harness/port"
)

// Config describes a cluster.
type Config struct {
	Size    int
	Dir     string   // for data, certificates and log files; the caller removes it
	Command []string // the executable and "serve"
	Flags   []string // for every node
	EtcdAPI bool     // serve the etcd API on each node's Etcd address
	TLS     bool     // mutual TLS for clients and between nodes
	// LogFiles sends each node's output to <Dir>/<name>.log instead of memory.
	LogFiles bool
	// Prepare, if set, adjusts node i before its name and addresses are used.
	Prepare func(i int, n *Node) error
	// Server, if set, supplies the command lines and the status of the nodes.
	Server Server

	Timeout       time.Duration // of each wait; the default is one minute
	StatusTimeout time.Duration // of each status request in a wait; the default is 5 s
}

// A Server describes how to run a server other than Holdfast.
type Server interface {
	// Command writes any configuration files of n and returns its command line. It is
	// called before n's first start.
	Command(c *Cluster, n *Node) ([]string, error)
	// Status returns n's Role, Ready and, if known, AppliedIndex.
	Status(ctx context.Context, c *Cluster, n *Node) (*Status, error)
}

// A Cluster is a set of nodes, named n1, n2 and so on.
type Cluster struct {
	Config
	Nodes     []*Node
	CA        *Authority   // nil without TLS
	PeerCA    *Authority   // for the connections between nodes; nil without TLS
	ClientTLS *tls.Config  // for the certificate named "client"; nil without TLS
	HTTP      *http.Client // for requests to the nodes; the caller may replace it

	cleanups []func()
}

// New prepares a cluster and starts nothing. The caller must call Close.
func New(cfg Config) (*Cluster, error) {
	c := FromNodes(cfg)
	if err := c.prepare(); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// FromNodes returns a cluster of nodes whose names and addresses the caller chose.
// It reserves no ports and issues no certificates.
func FromNodes(cfg Config, nodes ...*Node) *Cluster {
	cfg.Timeout, cfg.StatusTimeout = cmp.Or(cfg.Timeout, time.Minute), cmp.Or(cfg.StatusTimeout, 5*time.Second)
	c := &Cluster{Config: cfg, Nodes: nodes, HTTP: &http.Client{}}
	for _, n := range nodes {
		n.cluster = c
	}
	c.listMembers()
	return c
}

func (c *Cluster) prepare() (err error) {
	if c.TLS {
		if c.CA, err = NewAuthority(c.Dir); err != nil {
			return err
		}
		if c.PeerCA, err = newAuthority(c.Dir, "peer-ca"); err != nil {
			return err
		}
		if c.ClientTLS, err = c.CA.clientConfig("client"); err != nil {
			return err
		}
	}
	c.HTTP.Transport = &http.Transport{TLSClientConfig: c.ClientTLS.Clone()}
	c.OnClose(c.HTTP.CloseIdleConnections)
	for range c.Size {
		if _, err := c.AddNode(); err != nil {
			return err
		}
	}
	c.listMembers()
	return nil
}

func (c *Cluster) listMembers() {
	members := c.Each(func(n *Node) string { return n.Name + "=" + n.Peer })
	for _, n := range c.Nodes {
		n.InitialCluster = strings.Join(members, ",")
	}
}

// AddNode prepares one more node. It is not a member until the caller makes it one.
func (c *Cluster) AddNode() (*Node, error) {
	// The ports stay reserved, so that a restarted node finds them free.
	addrs, free, err := port.Reserve(3)
	if err != nil {
		return nil, err
	}
	c.OnClose(free)
	n := &Node{
		Name: fmt.Sprint("n", len(c.Nodes)+1), Client: addrs[0], Peer: addrs[1], Etcd: addrs[2],
		Command: slices.Clone(c.Command), Flags: slices.Clone(c.Flags), cluster: c,
	}
	if c.Prepare != nil {
		if err := c.Prepare(len(c.Nodes), n); err != nil {
			return nil, err
		}
	}
	n.Dir, n.PeerListen = cmp.Or(n.Dir, filepath.Join(c.Dir, n.Name)), cmp.Or(n.PeerListen, n.Peer)
	if c.LogFiles {
		n.LogFile = filepath.Join(c.Dir, n.Name+".log")
	}
	if c.TLS {
		if err := c.issueNode(n); err != nil {
			return nil, err
		}
	}
	c.Nodes = append(c.Nodes, n)
	return n, nil
}

// Start is [New] followed by [Cluster.Start].
func Start(ctx context.Context, cfg Config) (*Cluster, error) {
	c, err := New(cfg)
	if err != nil {
		return nil, err
	}
	if err := c.Start(ctx, c.Nodes...); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// Start starts the nodes and then waits until each is ready.
func (c *Cluster) Start(ctx context.Context, nodes ...*Node) error {
	for _, n := range nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	for _, n := range nodes {
		if _, err := n.AwaitReady(ctx, 0); err != nil {
			return err
		}
	}
	return nil
}

// KillAll kills all nodes and waits for their exits.
func (c *Cluster) KillAll() {
	for _, n := range c.Nodes {
		n.Kill()
	}
}

// OnClose has Close call f after the nodes have exited.
func (c *Cluster) OnClose(f func()) { c.cleanups = append(c.cleanups, f) }

// Close kills all nodes and releases their ports.
func (c *Cluster) Close() {
	c.KillAll()
	for _, cleanup := range slices.Backward(c.cleanups) {
		cleanup()
	}
	c.cleanups = nil
}

// Each returns f of each node.
func (c *Cluster) Each(f func(*Node) string) []string {
	var all []string
	for _, n := range c.Nodes {
		all = append(all, f(n))
	}
	return all
}

// Endpoints returns the client addresses of all nodes, separated by commas.
func (c *Cluster) Endpoints() string {
	return strings.Join(c.Each(func(n *Node) string { return n.Client }), ",")
}

// Others returns all nodes but the given ones.
func (c *Cluster) Others(except ...*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return slices.Contains(except, n) })
}

// URL returns the base URL of one of the cluster's addresses.
func (c *Cluster) URL(addr string) string {
	if c.TLS {
		return "https://" + addr
	}
	return "http://" + addr
}
