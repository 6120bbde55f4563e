package cluster

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"holdfast"
	"holdfast/driver"
	"holdfast/internal/client/ctxerr"
)

// A Client is a connection to the Holdfast service. It provides a locker and the
// service-specific calls, and is safe for concurrent use.
//
// Errors match the sentinels of package holdfast, such as [holdfast.ErrDenied] and
// [holdfast.ErrNotFound]. They are or wrap a [*driver.Error], which gives the kind and
// outcome. Acquire returns a [*holdfast.Error].
type Client struct {
	link     *link
	locker   *holdfast.FencedLocker
	presence *presence
	refusals *refusals
	timeout  time.Duration
	once     sync.Once
	err      error
}

// Dial connects to the service. endpoints is a comma-separated list of "host:port"
// addresses. Any member suffices: the client fails over between them and follows
// redirects to the leader. A nil o selects the defaults.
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
	l, err := o.link(endpoints)
	if err != nil {
		return nil, err
	}
	locker, err := holdfast.NewFencedLocker(engine{l}, o.locker())
	if err != nil {
		return nil, err
	}
	c := &Client{link: l, locker: locker, presence: newPresence(l, o), refusals: newRefusals(l, o.host()), timeout: o.searchTimeout()}
	if err := l.firstConnection(ctx, c.timeout); err != nil {
		l.close()
		return nil, err
	}
	return c, nil
}

// firstConnection starts the link and waits until it is connected.
func (l *link) firstConnection(ctx context.Context, timeout time.Duration) error {
	search, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	search, l.onMismatch = context.WithCancelCause(search)
	go l.connectLoop()
	_, err := l.stream(search, nil)
	if err == nil {
		return nil
	}
	if cause := context.Cause(search); errors.As(cause, new(tlsMismatch)) {
		err = cause
	}
	if ctx.Err() == nil {
		err = ctxerr.Hide(err)
	}
	return &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Msg: err.Error(), Err: errors.Join(err, holdfast.ErrUnavailable)}
}

// link returns a line to the service that is not open yet.
func (o *Options) link(endpoints string) (*link, error) {
	list, err := parseEndpoints(endpoints)
	if err != nil {
		return nil, err
	}
	if err := checkToken(o, list); err != nil {
		return nil, err
	}
	l := newLink(list, o.dialer(), o.tls(), o.logger())
	if o.Resolver != nil || o.Dialer == nil {
		l.book.resolve = cmp.Or(o.Resolver, net.DefaultResolver).LookupHost
	}
	l.token = new(*o).token // of a copy: the caller may reuse o
	l.rotation.enabled = o.AuthTokenNow != nil || o.TLSNow != nil
	if o.directEvery > 0 {
		l.directEvery = o.directEvery
	}
	return l, nil
}

// Locker returns the portable locker on this client, the same one each time.
// Closing the client closes it.
func (c *Client) Locker() *holdfast.FencedLocker { return c.locker }

// Engine returns a driver for creating additional lockers, for example with a
// different TTL. Each has its own session on the client's connection. Close them
// before closing the client.
func (c *Client) Engine() driver.Fenced { return engine{c.link} }

// Close ends the client's sessions, freeing its locks, and stops its connections and
// goroutines. It ignores cancellation of ctx and returns in bounded time; if no
// server responds, the sessions expire after their TTL. It is idempotent.
func (c *Client) Close(ctx context.Context) error {
	c.once.Do(func() {
		ctx := context.WithoutCancel(ctx)
		c.refusals.close()
		c.err = errors.Join(c.locker.Close(ctx), c.presence.close(ctx))
		c.link.close()
	})
	return c.err
}
