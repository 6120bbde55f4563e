package drillcmd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"holdfast/engine/cluster"
	"holdfast/internal/cli/flags"
	"holdfast/internal/cli/remote"
	"holdfast/internal/cli/servecmd"
	"holdfast/internal/cli/stagecmd"
	"holdfast/internal/harness/port"
	"holdfast/lab/stage"
)

// clusterTimeout bounds each wait for bootstrap, an election or a node's catch-up.
const clusterTimeout = 60 * time.Second

// A drillCluster is the drill's own cluster, with one process per node.
type drillCluster struct {
	nodes []*drillNode
	free  func()                 // gives the ports back
	start func(*drillNode) error // ended with the drill
}

// A drillNode is one of them; its process is nil while it is dead.
type drillNode struct {
	name, addr string
	command    []string
	*stage.Node
}

// bootstrapCluster starts n nodes with their data under dir and waits for the bootstrap.
func bootstrapCluster(ctx context.Context, n int, dir string) (*drillCluster, error) {
	serve, err := stagecmd.SelfCommand("serve")
	if err != nil {
		return nil, err
	}
	ports, free, err := port.Reserve(2 * n) // a node that was dead must find its own again
	if err != nil {
		return nil, err
	}
	env := os.Environ()
	// The settings of somebody's server are not those of these nodes; an empty
	// variable counts as not set.
	servecmd.NewServe().Flags().VisitAll(func(f *pflag.Flag) { env = append(env, flags.EnvName(f.Name)+"=") })
	c := &drillCluster{free: free, start: func(node *drillNode) (err error) {
		node.Node, err = stage.StartNode(ctx, node.name, node.command, env)
		return err
	}}
	var founders []string
	for i := range n {
		founders = append(founders, fmt.Sprintf("n%d=%s", i+1, ports[n+i]))
	}
	for i := range n {
		name := fmt.Sprint("n", i+1)
		c.nodes = append(c.nodes, &drillNode{name: name, addr: ports[i], command: append(serve[:len(serve):len(serve)],
			"--name", name, "--data", filepath.Join(dir, name), "--listen", ports[i], "--peer-listen", ports[n+i],
			"--initial-cluster", strings.Join(founders, ","), "--log-level", "error")})
	}
	for _, node := range c.nodes {
		if err == nil {
			err = c.start(node)
		}
	}
	for _, node := range c.nodes {
		if err == nil {
			_, err = c.caughtUp(ctx, node, 0)
		}
	}
	if err != nil {
		c.kill()
		return nil, err
	}
	return c, nil
}

func (c *drillCluster) kill() {
	for _, node := range c.nodes {
		if node.Node != nil {
			node.Kill()
		}
	}
	c.free()
}

// endpoints are the addresses of all nodes, for clients.
func (c *drillCluster) endpoints() string {
	var all []string
	for _, node := range c.nodes {
		all = append(all, node.addr)
	}
	return strings.Join(all, ",")
}

// ask returns the node's own view of the cluster.
func (node *drillNode) ask(ctx context.Context, o cluster.ClusterStatusOptions) (*cluster.ClusterStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	client, err := cluster.Dial(ctx, node.addr, &cluster.Options{Label: "holdfast drill", OpenTimeout: time.Second})
	if err != nil {
		return nil, err
	}
	defer remote.Close(client)
	st, err := client.ClusterStatus(ctx, o)
	if err != nil {
		return nil, err
	}
	for _, m := range st.Members {
		if m.ID == st.NodeID && m.Name != node.name {
			return nil, fmt.Errorf("asked %s, and %s answered", node.name, m.Name) // the client was sent on to the leader
		}
	}
	return st, nil
}

// until polls a condition, and fails if a node exits.
func (c *drillCluster) until(ctx context.Context, what string, ok func(ctx context.Context) bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, clusterTimeout, fmt.Errorf("timed out waiting for %s after %v", what, clusterTimeout))
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !ok(ctx) {
		for _, node := range c.nodes {
			if node.Node != nil && node.Ended() != nil {
				return node.Ended()
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// leader waits until a living node leads in a term above one, and is ready.
func (c *drillCluster) leader(ctx context.Context, above uint64) (lead *drillNode, term uint64, err error) {
	err = c.until(ctx, "a leader", func(ctx context.Context) bool {
		for _, node := range c.nodes {
			if node.Node == nil {
				continue
			}
			if st, err := node.ask(ctx, cluster.ClusterStatusOptions{}); err == nil && st.LeaderID == st.NodeID && st.Ready && st.Term > above {
				lead, term = node, st.Term
				return true
			}
		}
		return false
	})
	return lead, term, err
}

// caughtUp waits until a node is ready and has applied an entry, and returns its
// index.
func (c *drillCluster) caughtUp(ctx context.Context, node *drillNode, entry uint64) (applied uint64, err error) {
	err = c.until(ctx, "node "+node.name+" to catch up", func(ctx context.Context) bool {
		st, err := node.ask(ctx, cluster.ClusterStatusOptions{})
		if err != nil || !st.Ready || st.Applied < entry {
			return false
		}
		applied = st.Applied
		return true
	})
	return applied, err
}

// states asks all nodes for the hash of their state as of one entry of the log.
func (c *drillCluster) states(ctx context.Context) (hashes []string, entry uint64, err error) {
	err = c.until(ctx, "all nodes to reach the same log entry", func(ctx context.Context) bool {
		entry, hashes = 0, nil
		for _, node := range c.nodes {
			st, err := node.ask(ctx, cluster.ClusterStatusOptions{})
			if err != nil {
				return false
			}
			entry = max(entry, st.Applied)
		}
		for _, node := range c.nodes {
			st, err := node.ask(ctx, cluster.ClusterStatusOptions{WithHash: true, HashIndex: entry})
			if err != nil {
				return false // it is past that entry already
			}
			hashes = append(hashes, st.StateHash)
		}
		return true
	})
	return hashes, entry, err
}

// names lists the nodes for people: n1, n2 and n3.
func (c *drillCluster) names() string {
	var all []string
	for _, node := range c.nodes {
		all = append(all, node.name)
	}
	last := len(all) - 1
	return strings.Join(all[:last], ", ") + " and " + all[last]
}

// commit returns the cluster's commit index.
func (c *drillCluster) commit(ctx context.Context) (uint64, error) {
	lead, _, err := c.leader(ctx, 0)
	if err != nil {
		return 0, err
	}
	st, err := lead.ask(ctx, cluster.ClusterStatusOptions{})
	if err != nil {
		return 0, err
	}
	return st.Commit, nil
}

// transferLeadership transfers leadership to a node, and retries if another one wins.
func (c *drillCluster) transferLeadership(ctx context.Context, client *cluster.Client, node *drillNode) (term uint64, err error) {
	err = c.until(ctx, "node "+node.name+" to become leader", func(ctx context.Context) bool {
		ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
		defer cancel()
		if _, err := client.TransferLeadership(ctx, node.name, 0, "holdfast drill"); err != nil {
			return false
		}
		st, err := node.ask(ctx, cluster.ClusterStatusOptions{})
		if err != nil || st.LeaderID != st.NodeID || !st.Ready {
			return false
		}
		term = st.Term
		return true
	})
	return term, err
}
