package gap

import (
	"context"
	"slices"
	"time"

	"holdfast/bench/internal/load"
	"holdfast/bench/internal/systems"
	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
)

// A Service is a lock service whose nodes are processes.
type Service interface {
	// Name returns the service's name in the table.
	Name() string
	// Command returns the command line of nodes[i].
	Command(i int, nodes []Node) []string
	// Status returns a node's own view of its state.
	Status(ctx context.Context, n Node) (Status, error)
	// Open returns a client of all nodes.
	Open(ctx context.Context, nodes []Node) (Acquirer, error)
}

// A Node holds the addresses and data directory of one process.
type Node struct {
	Name         string
	Client, Peer string // host:port, for clients and for the other nodes
	Dir          string
}

// Status is the state of one node.
type Status struct {
	Leads   bool
	Ready   bool
	Applied uint64 // index of the last applied log entry
}

// An Acquirer takes locks with a service's own client. It must be safe for
// concurrent use.
type Acquirer interface {
	// Once acquires a lock, calls granted, and releases the lock. Concurrent calls
	// use different locks.
	Once(ctx context.Context, lock string, granted func()) error
	// Close closes the client.
	Close()
}

// Holdfast runs the holdfast program at Binary.
type Holdfast struct{ Binary string }

// Name implements [Service].
func (h Holdfast) Name() string { return "Holdfast" }

// Command implements [Service].
func (h Holdfast) Command(i int, nodes []Node) []string {
	return command(systems.Holdfast{Binary: h.Binary}, i, nodes)
}

// Status implements [Service].
func (h Holdfast) Status(ctx context.Context, n Node) (Status, error) {
	return status(ctx, systems.Holdfast{}, n)
}

// Open implements [Service].
func (h Holdfast) Open(ctx context.Context, nodes []Node) (Acquirer, error) {
	return open(ctx, systems.DialHoldfast, nodes)
}

// Etcd runs the etcd program at Binary. Client is ignored: etcd's Go client runs in
// the calling process.
type Etcd struct{ Binary, Client string }

// Name implements [Service].
func (e Etcd) Name() string { return "etcd" }

// Command implements [Service].
func (e Etcd) Command(i int, nodes []Node) []string {
	return command(systems.Etcd{Binary: e.Binary}, i, nodes)
}

// Status implements [Service].
func (e Etcd) Status(ctx context.Context, n Node) (Status, error) {
	return status(ctx, systems.Etcd{}, n)
}

// Open implements [Service].
func (e Etcd) Open(ctx context.Context, nodes []Node) (Acquirer, error) {
	return open(ctx, systems.DialEtcd, nodes)
}

func command(s localcluster.Server, i int, nodes []Node) []string {
	c := clusterOf(nodes...)
	argv, _ := s.Command(c, c.Nodes[i]) // fails only for servers with configuration files
	return argv
}

func status(ctx context.Context, s localcluster.Server, n Node) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	c := clusterOf(n)
	st, err := s.Status(ctx, c, c.Nodes[0])
	return Status{Leads: st.GetRole() == localcluster.RoleLeader, Ready: st.GetReady(), Applied: st.GetAppliedIndex()}, err
}

func open(ctx context.Context, dial systems.Dialer, nodes []Node) (Acquirer, error) {
	pool, err := load.Open(ctx, &testbed.Cluster{Cluster: clusterOf(nodes...)}, dial, 1, 1)
	if err != nil {
		return nil, err
	}
	return pool, nil
}

func clusterOf(nodes ...Node) *localcluster.Cluster {
	var all []*localcluster.Node
	for _, n := range nodes {
		all = append(all, &localcluster.Node{Name: n.Name, Dir: n.Dir, Client: n.Client, Peer: n.Peer, PeerListen: n.Peer})
	}
	return localcluster.FromNodes(localcluster.Config{}, all...)
}

func nodesOf(all ...*localcluster.Node) (nodes []Node) {
	for _, n := range all {
		nodes = append(nodes, Node{Name: n.Name, Dir: n.Dir, Client: n.Client, Peer: n.Peer})
	}
	return nodes
}

// server adapts a Service to [localcluster.Server].
type server struct{ service Service }

// Command implements [localcluster.Server].
func (s server) Command(c *localcluster.Cluster, n *localcluster.Node) ([]string, error) {
	return s.service.Command(slices.Index(c.Nodes, n), nodesOf(c.Nodes...)), nil
}

// Status implements [localcluster.Server].
func (s server) Status(ctx context.Context, _ *localcluster.Cluster, n *localcluster.Node) (*localcluster.Status, error) {
	st, err := s.service.Status(ctx, nodesOf(n)[0])
	return &localcluster.Status{Role: systems.Role(st.Leads), Ready: st.Ready, AppliedIndex: st.Applied}, err
}
