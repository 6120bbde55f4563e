package server

import (
	"context"

	"holdfast/server/internal/node"
)

// Node is one running member of the lock service. Its methods are safe for
// concurrent use.
type Node = node.Node

// NodeConfig configures a [Node]. Only Dir has no default.
type NodeConfig = node.Config

// PeerConfig configures how a node reaches the other members.
type PeerConfig = node.PeerConfig

// NotLeaderError reports that the node does not lead and did nothing.
type NotLeaderError = node.NotLeaderError

// Answer is the outcome of a submitted command.
type Answer = node.Answer

// Pulse is the response to a keepalive.
type Pulse = node.Pulse

// Revocation describes a revoked grant.
type Revocation = node.Revocation

// ReadInfo says how fresh a read is.
type ReadInfo = node.ReadInfo

// Reading is what the function passed to Node.View sees.
type Reading = node.Reading

// Status is what a node reports about itself.
type Status = node.Status

// Image is an immutable copy of the state at one log index.
type Image = node.Image

// MemberView is one member as a node sees it.
type MemberView = node.MemberView

// ClusterView is the cluster as one node sees it.
type ClusterView = node.ClusterView

// Watch is a watcher's position in the event stream.
type Watch = node.Watch

// Errors of a [Node]. Test for them with errors.Is.
var (
	// ErrOverloaded: the request was refused before it had any effect; retry later.
	ErrOverloaded = node.ErrOverloaded
	// ErrUnknownOutcome: the command may take effect; resend it unchanged to find out.
	ErrUnknownOutcome = node.ErrUnknownOutcome
	// ErrStopped: the node is stopping.
	ErrStopped = node.ErrStopped
	// ErrPoisoned: the node's store failed and the node will exit.
	ErrPoisoned = node.ErrPoisoned
	// ErrReplaced: a later submission of the same request gets the answer.
	ErrReplaced = node.ErrReplaced
	// ErrSessionLost: the session has ended or never existed.
	ErrSessionLost = node.ErrSessionLost
	// ErrCompacted: the requested events are gone; reload the state.
	ErrCompacted = node.ErrCompacted
	// ErrRemoved: the node was removed from its cluster.
	ErrRemoved = node.ErrRemoved
	// ErrNoTransfer: leadership was not transferred.
	ErrNoTransfer = node.ErrNoTransfer
	// ErrTooNew: the command needs a newer cluster version.
	ErrTooNew = node.ErrTooNew
	// ErrPassed: the node is already past the requested log entry.
	ErrPassed = node.ErrPassed
	// ErrBelongs: bootstrap found a node that already belongs to a cluster.
	ErrBelongs = node.ErrBelongs
	// ErrHasData: a joining node has a data directory that is not empty.
	ErrHasData = node.ErrHasData
	// ErrSetup: the settings, the data and the other members do not match.
	ErrSetup = node.ErrSetup
)

// StartNode opens or creates the data directory and starts a node without a
// client port. It returns when a leader is known, or after a few seconds
// without one; Node.Ready then gives the reason. A node that bootstraps or joins
// a cluster first waits for the other members, until ctx ends.
func StartNode(ctx context.Context, cfg NodeConfig) (*Node, error) { return node.Start(ctx, cfg) }

// Lasting reports whether err is permanent: a server that failed with it fails
// at every start until an operator changes its settings, data, release or
// cluster. A supervisor should not restart it.
func Lasting(err error) bool { return node.Lasting(err) }
