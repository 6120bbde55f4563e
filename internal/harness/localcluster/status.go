package localcluster

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"holdfast/internal/wire/holdfastv1"
	"holdfast/internal/wire/holdfastv1/holdfastv1connect"
)

// Status is a node's own view of its state.
type Status = holdfastv1.GetStatusResponse

// RoleLeader is the Role in the status of a leader.
const RoleLeader = "leader"

// RPC returns a client of one node alone. Unlike cluster.Client, it does not follow a redirect to the
// leader. As a method, it would make every importer compile Connect's types for each call again.
func RPC(n *Node) holdfastv1connect.LockServiceClient {
	return holdfastv1connect.NewLockServiceClient(n.cluster.HTTP, n.cluster.URL(n.Client), connect.WithAcceptCompression("gzip", nil, nil))
}

// Status asks the node for its status, for at most the cluster's StatusTimeout.
func (n *Node) Status(ctx context.Context) (*Status, error) { return n.status(ctx, false) }

// StatusWithHash is [Node.Status] with the hash of the node's state.
func (n *Node) StatusWithHash(ctx context.Context) (*Status, error) { return n.status(ctx, true) }

func (n *Node) status(ctx context.Context, hash bool) (*Status, error) {
	ctx, cancel := context.WithTimeout(ctx, n.cluster.StatusTimeout)
	defer cancel()
	if n.cluster.Server != nil {
		return n.cluster.Server.Status(ctx, n.cluster, n)
	}
	res, err := RPC(n).GetStatus(ctx, connect.NewRequest(&holdfastv1.GetStatusRequest{WithHash: hash}))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// Get returns the page at a path of one of the cluster's addresses.
func (c *Cluster) Get(ctx context.Context, addr, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.URL(addr)+path, nil)
	if err != nil {
		return nil, err
	}
	res, err := c.HTTP.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", req.URL, res.Status)
	}
	return io.ReadAll(res.Body)
}

// Metrics returns the node's metrics, by name with labels.
func (n *Node) Metrics(ctx context.Context) (map[string]float64, error) {
	page, err := n.cluster.Get(ctx, n.Client, "/metrics")
	all := map[string]float64{}
	for line := range strings.Lines(string(page)) {
		if i := strings.LastIndexByte(line, ' '); i > 0 && line[0] != '#' {
			all[line[:i]], _ = strconv.ParseFloat(strings.TrimSpace(line[i:]), 64)
		}
	}
	return all, err
}

// Await polls cond every 20 ms. It fails when ctx ends, after the cluster's Timeout, or
// if a node exits that the caller did not stop or kill.
func (c *Cluster) Await(ctx context.Context, what string, cond func(context.Context) bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, c.Timeout, fmt.Errorf("timed out after %v", c.Timeout))
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !cond(ctx) {
		for _, n := range c.Nodes {
			if err := n.Err(); err != nil {
				return fmt.Errorf("waiting for %s: %w", what, err)
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w", what, context.Cause(ctx))
		}
	}
	return nil
}

// AwaitReady waits until the node is ready and has applied the given log index.
func (n *Node) AwaitReady(ctx context.Context, index uint64) (st *Status, err error) {
	var last error
	err = n.cluster.Await(ctx, "node "+n.Name+" to be ready", func(ctx context.Context) bool {
		st, last = n.Status(ctx)
		return last == nil && st.GetReady() && st.GetAppliedIndex() >= index
	})
	if err != nil && n.Running() && ctx.Err() == nil {
		err = fmt.Errorf("%w\nlast status of %s: {%v}, error: %v\n%s", err, n.Name, st, last, n.Tail())
	}
	return st, err
}

// FindLeader returns a running node, other than the given ones, that is leader and ready,
// or nil. It asks all at once, so that a node that does not answer hides no leader.
func (c *Cluster) FindLeader(ctx context.Context, except ...*Node) (*Node, *Status) {
	type answer struct {
		node   *Node
		status *Status
	}
	nodes := c.Others(except...)
	answers := make(chan answer, len(nodes))
	var requests sync.WaitGroup
	defer requests.Wait() // the caller may change the nodes afterwards
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, n := range nodes {
		requests.Go(func() {
			a := answer{node: n}
			if n.Running() {
				a.status, _ = n.Status(ctx) // a node that does not answer is not the leader
			}
			answers <- a
		})
	}
	for range nodes {
		if a := <-answers; a.status.GetRole() == RoleLeader && a.status.GetReady() {
			return a.node, a.status
		}
	}
	return nil, nil
}

// Leader waits until [Cluster.FindLeader] finds one.
func (c *Cluster) Leader(ctx context.Context, except ...*Node) (leader *Node, st *Status, err error) {
	err = c.Await(ctx, "a leader", func(ctx context.Context) bool {
		leader, st = c.FindLeader(ctx, except...)
		return leader != nil
	})
	return leader, st, err
}
