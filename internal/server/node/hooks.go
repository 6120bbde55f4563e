package node

import (
	"cmp"
	"context"
	"net"
	"time"

	"holdfast/internal/state/core"
	"holdfast/internal/state/nodeloop"
	"holdfast/internal/state/replica"
)

// Hooks let tests reach into a node.
type Hooks struct {
	// Listen opens one of the server's ports; nil is the operating system's.
	Listen func(addr string) (net.Listener, error)
	// Dial connects to another member; nil is the operating system's.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// LookupHost resolves the names of other members. If only Dial is set, it gets the names.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// NewAddresses says that the server's ports were just reserved. No cluster can know
	// them, so the server bootstraps without listening for one.
	NewAddresses bool
	// Storage wraps the node's store.
	Storage func(replica.Storage) replica.Storage
	// HangCheck is the watchdog's period; 0 is a second.
	HangCheck time.Duration
	// SpaceEvery is how often the free space is looked at; 0 is the default.
	SpaceEvery time.Duration
	// loop may change the loop's configuration.
	loop func(*nodeloop.Config)
	// Supports is the newest cluster version that the node pretends to know;
	// 0 is the real one.
	Supports uint32
	// VersionOf replaces core's.
	VersionOf func(core.Command) uint32
	// Trailing is how many entries below a snapshot stay in memory; 0 is the
	// default.
	Trailing uint64
	// Founded is called when the founders have decided, before anything of it
	// is written; an error ends the start.
	Founded func() error
	// Now replaces the monotonic clock.
	Now func() time.Duration
	// BeforeTurn is called before each turn of the loop. Blocking in it pauses the loop.
	BeforeTurn func()
	// MaxConns replaces the limit on the server's connections.
	MaxConns int
	// Started receives the node before its loop runs.
	Started func(*Node)
}

// newestVersion returns the newest cluster version that the node can apply.
func (c *Config) newestVersion() uint32 { return cmp.Or(c.Hooks.Supports, core.NewestVersion()) }

// lowestVersion returns the cluster version that the node needs of its state.
// It is below [core.LowestVersion] only where a test pretends to be an old release.
func (c *Config) lowestVersion() uint32 { return min(core.LowestVersion, c.newestVersion()) }

// lowestPeerVersion returns the cluster version that the node's peers must support: that of the last release.
func (c *Config) lowestPeerVersion() uint32 { return min(core.RenewalVersion, c.newestVersion()) }

// Queued returns the number of requests that the loop has not taken yet.
func (n *Node) Queued() int {
	n.in.mu.Lock()
	defer n.in.mu.Unlock()
	return n.in.queue.Len()
}

// LimitQueue changes the capacity of a running node's inbox, for tests.
func (n *Node) LimitQueue(limit int) {
	n.in.mu.Lock()
	defer n.in.mu.Unlock()
	n.in.queue.Limit = limit
}

// ForgetEvents empties the cache of recent events, for tests.
func (n *Node) ForgetEvents(current core.Revision) { n.hub.start(current) }

// HandOver starts a leadership transfer if n leads and does not wait for the
// result, for tests.
func (n *Node) HandOver(ctx context.Context) error {
	_, err := call(ctx, n, true, func(l *nodeloop.Loop, done func(bool, error)) { done(l.HandOver("a test"), nil) })
	return err
}
