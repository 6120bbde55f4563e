package cluster

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"holdfast"
	"holdfast/engine/cluster/internal/mux"
	"holdfast/internal/client/watchdog"
	"holdfast/internal/driver"
)

// A Client is a connection to the Holdfast service. It provides a locker and the
// service-specific calls, and is safe for concurrent use.
//
// Errors match the sentinels of package holdfast, such as [holdfast.ErrDenied] and
// [holdfast.ErrNotFound]. After a failed write, [MayHaveTakenEffect] tells an unknown
// outcome from a refusal. Acquire returns a [*holdfast.Error].
type Client struct {
	mux      *mux.Mux
	conn     *connection // closes mux
	locker   *holdfast.FencedLocker
	presence *presence
	refusals *refusals
	ttl      time.Duration
	once     sync.Once
	err      error
}

// Dial connects to the service. endpoints is a comma-separated list of "host:port"
// addresses. Any member suffices: the client learns the other members, fails over between
// them and follows redirects to the leader. A nil o selects the defaults.
//
// Dial returns once a server responds. It fails when ctx is done or OpenTimeout
// elapses, or immediately if the TLS settings match no server. That error gives the
// reason for each server and matches [holdfast.ErrUnavailable]. An invalid address or
// option is rejected before connecting, with an error that matches
// [holdfast.ErrInvalid].
func Dial(ctx context.Context, endpoints string, o *Options) (*Client, error) {
	if o == nil {
		o = &Options{}
	}
	m, err := o.newMux(endpoints)
	if err != nil {
		return nil, err
	}
	engine := m.EngineFor(watchdog.Settings{TTL: o.TTL, Margin: o.Margin, Interval: o.KeepaliveInterval, CallTimeout: o.CallTimeout})
	c := &Client{mux: m, conn: &connection{mux: m, users: 1}, ttl: cmp.Or(o.TTL, holdfast.DefaultTTL)}
	c.locker, err = holdfast.NewFencedLocker(observedEngine{engine, c.Board(), declarations{c}, c.conn}, o.locker())
	if err != nil {
		return nil, err
	}
	c.presence, c.refusals = newPresence(m, o), newRefusals(m, o)
	if err := m.Connect(ctx, o.searchTimeout()); err != nil {
		m.Close()
		return nil, err
	}
	return c, nil
}

// Locker returns the portable locker on this client, the same one each time.
// Closing the client closes it.
func (c *Client) Locker() *holdfast.FencedLocker { return c.locker }

// TTL returns how long the service keeps this client's locks after their last contact.
func (c *Client) TTL() time.Duration { return c.ttl }

// Engine returns the argument of [holdfast.NewFencedLocker] for additional lockers, for example
// with a different TTL. Each has its own session on the client's connection. Close them
// before closing the client.
func (c *Client) Engine() driver.Fenced {
	return observedEngine{c.mux.Engine(), c.Board(), declarations{c}, c.conn}
}

// Close ends the client's sessions, and stops its connections and
// goroutines. It ignores cancellation of ctx and returns in bounded time; if no
// server responds, the sessions expire after their TTL. It is idempotent. It first
// stops running work, as [holdfast.FencedLocker.Close] does. A function that goes on and a
// grant that is not released keep their locks, and the client stays connected for them.
func (c *Client) Close(ctx context.Context) error {
	c.once.Do(func() {
		ctx := context.WithoutCancel(ctx)
		c.refusals.close()
		c.err = errors.Join(c.locker.Close(ctx), c.presence.close(ctx))
		c.conn.release()
	})
	return c.err
}

// A connection stays open for the client, and for each closed locker that still has work running.
type connection struct {
	mux *mux.Mux

	mu    sync.Mutex
	users int // 0 once mux is closed
}

// KeepConnection is called by a locker whose work outlasts Close.
func (c *connection) KeepConnection() (done func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users == 0 {
		return func() {}
	}
	c.users++
	return c.release
}

func (c *connection) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users--
	if c.users == 0 {
		c.mux.Close()
	}
}
