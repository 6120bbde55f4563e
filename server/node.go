package server

import (
	"context"

	"holdfast/server/core"
	"holdfast/server/internal/node"
	"holdfast/server/peer"
	"holdfast/server/replica"
)

// Node is one running member of the lock service. Its methods are safe for
// concurrent use. Callbacks that run on the node's loop must not block, and so
// must not call a method that waits for the node.
type Node struct{ node *node.Node }

// StartNode opens or creates the data directory and starts a node without a
// client port. It returns when a leader is known, or after a few seconds
// without one; [Node.Ready] then gives the reason. A node that bootstraps or joins
// a cluster first waits for the other members, until ctx ends.
func StartNode(ctx context.Context, cfg NodeConfig) (*Node, error) {
	n, err := node.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return &Node{n}, nil
}

// Stop finishes the current entry and closes the store. New requests fail with
// [ErrStopped]. If ctx ends first, Stop returns and the shutdown continues. It may be
// called more than once.
func (n *Node) Stop(ctx context.Context) error { return n.node.Stop(ctx) }

// Done returns a channel that is closed when the node has stopped or failed.
func (n *Node) Done() <-chan struct{} { return n.node.Done() }

// Err returns why the node failed. It is nil while the node runs and after a clean stop.
func (n *Node) Err() error { return n.node.Err() }

// Status returns the node's status as of the last turn of its loop.
func (n *Node) Status() Status { return n.node.Status() }

// Ready reports whether the node can serve requests, and if not, the reason.
func (n *Node) Ready() (bool, string) { return n.node.Ready() }

// NewSessionID returns a random ID for a new session.
func (n *Node) NewSessionID() core.SessionID { return n.node.NewSessionID() }

// Submit proposes a command. It calls sink on the node's loop exactly once with a
// final answer. A [core.Acquire] may get one Waiting answer before that. If a waiting
// acquire is submitted again, the earlier sink gets [ErrReplaced] and the later one
// gets the answer.
func (n *Node) Submit(cmd core.Command, sink func(Answer)) { n.node.Submit(cmd, sink) }

// Do submits a command and waits for its first answer, which is final for every command
// but [core.Acquire]. If ctx ends first, the error wraps [ErrUnknownOutcome].
func (n *Node) Do(ctx context.Context, cmd core.Command) (core.Result, error) {
	return n.node.Do(ctx, cmd)
}

// Keepalive renews a session from this instant. It calls sink on the node's loop
// exactly once, when leadership has been confirmed or the keepalive has failed.
func (n *Node) Keepalive(session core.SessionID, sink func(Pulse)) { n.node.Keepalive(session, sink) }

// View calls fn on the node's loop with the current state, which fn must not keep.
// Unless stale is set, the read is linearizable. The error is nil if and only if fn
// was called.
func (n *Node) View(ctx context.Context, stale bool, fn func(Reading)) error {
	return n.node.View(ctx, stale, fn)
}

// Image returns an immutable copy of the state in constant time. Unless stale is set,
// the read is linearizable.
func (n *Node) Image(ctx context.Context, stale bool) (Image, error) { return n.node.Image(ctx, stale) }

// StateAt returns the state right after a log entry, and waits for the entry if
// necessary. Index 0 means the current state. If the node has already applied a later
// entry, the error wraps [ErrPassed].
func (n *Node) StateAt(ctx context.Context, index uint64) (*core.State, error) {
	return n.node.StateAt(ctx, index)
}

// Watch returns a watch of the events after a revision. On a follower it may lag, but
// it never skips an event. If the events are gone, the error wraps [ErrCompacted].
func (n *Node) Watch(after core.Revision) (*Watch, error) {
	w, err := n.node.Watch(after)
	if err != nil {
		return nil, err
	}
	return &Watch{*w}, nil
}

// Cluster returns this node's view of the cluster. The node need not be the leader.
func (n *Node) Cluster(ctx context.Context) (ClusterView, error) { return n.node.Cluster(ctx) }

// ChangeMembers makes one membership change. The node must be the leader. The errors
// are those of [replica.Machine.ProposeChange] and [Node.Do].
func (n *Node) ChangeMembers(ctx context.Context, c replica.Change) error {
	return n.node.ChangeMembers(ctx, c)
}

// TransferLeadership makes a voter the leader and returns its ID. If to is 0, the node
// chooses the voter.
func (n *Node) TransferLeadership(ctx context.Context, to uint64) (uint64, error) {
	return n.node.TransferLeadership(ctx, to)
}

// PeerStats returns the counters of the peer port, or zeros if the node has none.
func (n *Node) PeerStats() peer.Stats { return n.node.PeerStats() }

// OnLeader calls fn on a new goroutine whenever the node learns of a new leader, which
// may be the node itself.
func (n *Node) OnLeader(fn func(*NotLeaderError)) { n.node.OnLeader(fn) }

// OnDrain registers a function that the loop calls after the process has stalled, so
// that keepalives waiting in socket buffers count before sessions expire. Without
// blocking, fn must arrange for all pending input to be submitted and done to be called.
// Until then, expiry is deferred by up to a quarter of each session's TTL.
func (n *Node) OnDrain(fn func(done func())) { n.node.OnDrain(fn) }

// Watch is a position in the event stream. It is not safe for concurrent use, and
// needs no closing.
type Watch struct{ watch node.Watch }

// Next waits for events and returns them in order, with the revision that the watch
// has reached. The events of one revision arrive together. After [ErrCompacted], reload
// the state and watch from its revision.
func (w *Watch) Next(ctx context.Context) ([]core.Event, core.Revision, error) {
	return w.watch.Next(ctx)
}
