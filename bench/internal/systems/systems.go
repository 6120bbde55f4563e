// Package systems starts the lock services that the benchmark compares and puts
// their clients behind one interface. Every server syncs each write to disk
// before it responds.
package systems

import (
	"context"
	"time"

	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
)

// sessionTTL is Holdfast's default, which the other systems are given too.
const sessionTTL = 15 * time.Second

// A Dialer creates a client of a running cluster.
type Dialer func(ctx context.Context, c *testbed.Cluster) (Client, error)

// A Client owns connections, as one application process would.
type Client interface {
	// NewSession returns a new lock owner that uses the client's connections.
	NewSession(ctx context.Context) (Session, error)
	// Close closes the connections. End the sessions first.
	Close()
}

// A Session owns locks. Goroutines may share one if they use different names.
type Session interface {
	// Acquire waits until the named lock is held.
	Acquire(ctx context.Context, name string) (Lock, error)
	// End ends the session, or leaves it to expire if ctx is done.
	End(ctx context.Context)
}

// A Lock is a held lock.
type Lock interface {
	// Release returns when the server has confirmed the release.
	Release(ctx context.Context) error
}

// A Renewed is a [Lock] whose client renews a lease, as Holdfast's and etcd's do.
type Renewed interface {
	// Err returns an error if the lease was lost, which Release does not report.
	Err() error
}

// sharedSession is the session of a system that has none apart from its client.
type sharedSession func(ctx context.Context, name string) (Lock, error)

// Acquire implements [Session].
func (s sharedSession) Acquire(ctx context.Context, name string) (Lock, error) { return s(ctx, name) }

// End implements [Session].
func (sharedSession) End(context.Context) {}

func clientAddr(n *localcluster.Node) string { return n.Client }

// Role returns the role in the status of a server that says only whether it is the leader.
func Role(leader bool) string {
	if leader {
		return localcluster.RoleLeader
	}
	return "follower"
}

// Fetch requests a path from n over HTTP.
func Fetch(ctx context.Context, c *localcluster.Cluster, n *localcluster.Node, path string) ([]byte, error) {
	if _, etcd := c.Server.(Etcd); etcd && c.TLS {
		return c.Get(ctx, n.Etcd, path) // see Etcd.Command
	}
	return c.Get(ctx, n.Client, path)
}
