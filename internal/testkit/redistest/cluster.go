package redistest

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"

	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/testutil"
)

const slotCount = 16384

// A Cluster is servers in cluster mode. It never fails over by itself.
type Cluster struct {
	// Nodes are the primaries, which start with equal ranges of slots in this order.
	Nodes []*Server

	t     testing.TB
	build Build
	buses map[*Server]string // the ports on which the nodes talk to each other
}

// StartCluster starts a cluster with a primary for each shard, and returns when it serves all slots.
func (b Build) StartCluster(t testing.TB, shards int) *Cluster {
	t.Helper()
	return b.StartClusterWith(t, shards, func() []string { return nil })
}

// StartClusterWith is [Build.StartCluster] with further settings, which it gets for each node.
func (b Build) StartClusterWith(t testing.TB, shards int, settings func() []string) *Cluster {
	t.Helper()
	c := &Cluster{t: t, build: b, buses: map[*Server]string{}}
	for i := range shards {
		s := c.join(i+1, settings())
		s.Must(fmt.Sprintf("CLUSTER ADDSLOTSRANGE %d %d", i*slotCount/shards, (i+1)*slotCount/shards-1))
		c.Nodes = append(c.Nodes, s)
	}
	for _, s := range c.Nodes {
		s.await("cluster_state:ok", "CLUSTER", "INFO")
	}
	return c
}

func (c *Cluster) join(epoch int, settings []string) *Server {
	_, bus, _ := net.SplitHostPort(port.For(c.t))
	s := c.build.Start(c.t, append(settings, "--cluster-enabled", "yes", "--cluster-port", bus, "--cluster-node-timeout", "600000")...)
	s.Must(fmt.Sprint("CLUSTER SET-CONFIG-EPOCH ", epoch))
	c.buses[s] = bus
	for _, other := range c.Nodes {
		s.Must("CLUSTER MEET " + other.HostAndPort() + " " + c.buses[other])
	}
	return s
}

// AddReplica starts a replica of a primary, and returns when all primaries know it as one.
func (c *Cluster) AddReplica(primary *Server) *Server {
	s, id := c.join(0, nil), primary.Must("CLUSTER MYID")
	s.await("+OK", "CLUSTER", "REPLICATE", id)
	s.await("master_link_status:up", "INFO", "replication")
	s.await("cluster_state:ok", "CLUSTER", "INFO")
	for _, other := range c.Nodes {
		other.await("slave "+id, "CLUSTER", "NODES")
	}
	return s
}

// Slot returns the slot of a key.
func (c *Cluster) Slot(key string) int {
	answer := testutil.Must(c.Nodes[0].Do("CLUSTER", "KEYSLOT", key))(c.t)
	return testutil.Must(strconv.Atoi(answer[1:]))(c.t)
}

// Shard returns the index of the node that had a key's slot at the start.
func (c *Cluster) Shard(key string) int { return ((c.Slot(key)+1)*len(c.Nodes) - 1) / slotCount }

// Must is [Server.Must] on each primary.
func (c *Cluster) Must(words string) {
	for _, s := range c.Nodes {
		s.Must(words)
	}
}

// HostAndPort returns the server's address as two words of a command.
func (s *Server) HostAndPort() string { return strings.Replace(s.Addr, ":", " ", 1) }

func (s *Server) await(text string, command ...string) {
	s.t.Helper()
	testutil.Check(s.t, s.server.Await(text, func() bool { return s.says(text, command...) }))
}
