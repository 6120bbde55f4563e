package drillcmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/stagecmd"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
)

// clusterTimeout bounds each wait for bootstrap, an election or a node's catch-up.
const clusterTimeout = 60 * time.Second

// A drillCluster is the drill's own cluster, with one process per node.
type drillCluster struct{ *localcluster.Cluster }

// bootstrapCluster starts n nodes with their data under dir and waits for the bootstrap.
func bootstrapCluster(ctx context.Context, n int, dir string) (*drillCluster, error) {
	serve, err := stagecmd.SelfCommand("serve")
	if err != nil {
		return nil, err
	}
	c, err := localcluster.Start(ctx, localcluster.Config{
		Size: n, Dir: dir, Command: serve, Flags: []string{"--log-level", "error"},
		Timeout: clusterTimeout, StatusTimeout: remote.CallTimeout,
	})
	if err != nil {
		return nil, err
	}
	return &drillCluster{c}, nil
}

// clusterStatus returns the node's own view of the cluster.
func clusterStatus(ctx context.Context, node *localcluster.Node, o cluster.ClusterStatusOptions) (*cluster.ClusterStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	client, err := cluster.Dial(ctx, node.Client, &cluster.Options{Label: "holdfast drill", OpenTimeout: time.Second})
	if err != nil {
		return nil, err
	}
	defer remote.Close(client)
	st, err := client.ClusterStatus(ctx, o)
	if err != nil {
		return nil, err
	}
	for _, m := range st.Members {
		if m.ID == st.NodeID && m.Name != node.Name {
			return nil, fmt.Errorf("asked %s, and %s answered", node.Name, m.Name) // the client was sent on to the leader
		}
	}
	return st, nil
}

// leaderAfter waits for a ready leader in a term above the given one.
func (c *drillCluster) leaderAfter(ctx context.Context, term uint64) (lead *localcluster.Node, newTerm uint64, err error) {
	err = c.Await(ctx, "a leader", func(ctx context.Context) bool {
		node, st := c.FindLeader(ctx)
		lead, newTerm = node, st.GetTerm()
		return newTerm > term
	})
	return lead, newTerm, err
}

// states asks all nodes for the hash of their state as of one entry of the log.
func (c *drillCluster) states(ctx context.Context) (hashes []string, entry uint64, err error) {
	err = c.Await(ctx, "all nodes to reach the same log entry", func(ctx context.Context) bool {
		entry, hashes = 0, nil
		for _, node := range c.Nodes {
			st, err := node.Status(ctx)
			if err != nil {
				return false
			}
			entry = max(entry, st.GetAppliedIndex())
		}
		for _, node := range c.Nodes {
			st, err := clusterStatus(ctx, node, cluster.ClusterStatusOptions{WithHash: true, HashIndex: entry})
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
	all := c.Each(func(node *localcluster.Node) string { return node.Name })
	last := len(all) - 1
	return strings.Join(all[:last], ", ") + " and " + all[last]
}

// commit returns the cluster's commit index.
func (c *drillCluster) commit(ctx context.Context) (uint64, error) {
	lead, _, err := c.Leader(ctx)
	if err != nil {
		return 0, err
	}
	st, err := clusterStatus(ctx, lead, cluster.ClusterStatusOptions{})
	if err != nil {
		return 0, err
	}
	return st.Commit, nil
}

// transferLeadership transfers leadership to a node, and retries if another one wins.
func (c *drillCluster) transferLeadership(ctx context.Context, client *cluster.Client, node *localcluster.Node) (term uint64, err error) {
	err = c.Await(ctx, "node "+node.Name+" to become leader", func(ctx context.Context) bool {
		ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
		defer cancel()
		if _, err := client.TransferLeadership(ctx, node.Name, 0, "holdfast drill"); err != nil {
			return false
		}
		st, _ := node.Status(ctx) // nil if the node does not answer
		term = st.GetTerm()
		return st.GetRole() == localcluster.RoleLeader && st.GetReady()
	})
	return term, err
}
