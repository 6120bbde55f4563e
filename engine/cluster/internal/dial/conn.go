package dial

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	"holdfast/wire"
	"holdfast/wire/holdfastv1"
	"holdfast/wire/holdfastv1/holdfastv1connect"
)

// Clients are the RPC clients of one connection.
type Clients struct {
	holdfastv1connect.LockServiceClient
	holdfastv1connect.PeriodServiceClient
	holdfastv1connect.KeyServiceClient
	holdfastv1connect.DiagnosticsServiceClient
	holdfastv1connect.AccessServiceClient
	holdfastv1connect.InventoryServiceClient
	holdfastv1connect.JobServiceClient
}

func newClients(h connect.HTTPClient, url string, opts ...connect.ClientOption) Clients {
	return Clients{
		holdfastv1connect.NewLockServiceClient(h, url, opts...),
		holdfastv1connect.NewPeriodServiceClient(h, url, opts...),
		holdfastv1connect.NewKeyServiceClient(h, url, opts...),
		holdfastv1connect.NewDiagnosticsServiceClient(h, url, opts...),
		holdfastv1connect.NewAccessServiceClient(h, url, opts...),
		holdfastv1connect.NewInventoryServiceClient(h, url, opts...),
		holdfastv1connect.NewJobServiceClient(h, url, opts...),
	}
}

// A Conn is one HTTP/2 connection to one server. It never redials: a broken Conn is
// replaced, so that a dead path is not used twice.
type Conn struct {
	// Addr is the endpoint as it was configured, or as a member named it.
	Addr string
	// Unreached is the leader's address, if a [Search] knew it but connected to this
	// server instead. The server should be asked to forward to the leader.
	Unreached string
	// Identity is what the client presented.
	Identity Identity
	RPC      Clients

	resolved string // the address of Addr that was dialed
	raw      net.Conn
	http     *http.ClientConn
	status   *holdfastv1.GetStatusResponse // at the time of connecting; nil if the server gave none

	mu struct {
		sync.Mutex
		calls    int         // in progress
		draining bool        // no further calls begin
		stop     func() bool // cancels the forced close that Drain has scheduled
	}
}

// Connect connects to addr and checks that a lock service answers there.
func Connect(ctx context.Context, addr string, dial Func, creds Credentials) (*Conn, error) {
	raw, err := dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	c, err := newConn(ctx, addr, raw, creds)
	if err != nil {
		return nil, classifyTLS(ctx, addr, dial, creds.TLS, err)
	}
	if c.status, err = c.getStatus(ctx); err == nil {
		return c, nil
	}
	switch {
	case !Answered(err):
		c.Close()
		return nil, classifyTLS(ctx, addr, dial, creds.TLS, fmt.Errorf("connected, but no lock service answered: %w", err))
	case connect.CodeOf(err) == connect.CodePermissionDenied:
		// The server refuses the host name. Report it now: a proxy may turn the same
		// refusal of a stream into a reset without a cause.
		c.Close()
		return nil, fmt.Errorf("connected, but %s", wire.FromError(err).Msg)
	}
	return c, nil
}

// Answered reports whether err is the response of a lock service, as opposed to a
// broken connection or the response of some other server.
func Answered(err error) bool { return wire.RemoteOf(wire.FromError(err)) != nil }

// newConn starts TLS, if configured, and HTTP/2 on raw. It closes raw if that fails.
//
// It uses an http.ClientConn because a Transport dials again for every request that
// arrives before the new connection is in its pool.
func newConn(ctx context.Context, addr string, raw net.Conn, creds Credentials) (*Conn, error) {
	protocols := new(http.Protocols)
	scheme := "http"
	if creds.TLS != nil {
		scheme = "https"
		protocols.SetHTTP2(true)
	} else {
		protocols.SetUnencryptedHTTP2(true)
	}
	t := &http.Transport{
		DialContext:     func(context.Context, string, string) (net.Conn, error) { return raw, nil },
		TLSClientConfig: creds.TLS.Clone(),
		Protocols:       protocols,
		// Pings detect a dead connection on which no response is due.
		HTTP2: &http.HTTP2Config{SendPingTimeout: 10 * time.Second, PingTimeout: 5 * time.Second},
	}
	// One connection carries everything. Calls beyond the server's stream limit wait.
	h, err := t.NewClientConn(ctx, scheme, addr)
	if err != nil {
		_ = raw.Close()
		return nil, err
	}
	c := &Conn{Addr: addr, Identity: creds.Identity(), raw: raw, http: h}
	c.RPC = newClients(&http.Client{Transport: h}, scheme+"://"+addr,
		connect.WithInterceptors(tokenInterceptors(addr, creds)...),
		connect.WithInterceptors(setHeader(c.nameService)),
		connect.WithReadMaxBytes(wire.MaxFrame),
		connect.WithSendMaxBytes(wire.MaxFrame),
		// Frames are small and many: compressing them costs more than it saves.
		connect.WithAcceptCompression("gzip", nil, nil),
	)
	return c, nil
}

// nameService ties a call to the service that answered first. Behind a proxy, the calls
// of one connection can reach different servers.
func (c *Conn) nameService(h http.Header) {
	if incarnation := c.status.GetIncarnation(); incarnation != "" {
		h.Set(wire.IncarnationHeader, incarnation)
	}
}

func (c *Conn) getStatus(ctx context.Context) (*holdfastv1.GetStatusResponse, error) {
	res, err := c.RPC.GetStatus(ctx, connect.NewRequest(&holdfastv1.GetStatusRequest{}))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// Forwarded reports whether the server is asked to forward to the leader, and was not
// itself the leader when the connection was made.
func (c *Conn) Forwarded() bool {
	return c.Unreached != "" && c.status.GetLeaderId() != c.status.GetNodeId()
}

// Silent makes a call and reports whether it had no response within timeout. It reports
// false at the server's stream limit, where the call would only wait for its turn.
func (c *Conn) Silent(ctx context.Context, timeout time.Duration) bool {
	if c.http.Available() == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := c.getStatus(ctx)
	return err != nil && ctx.Err() == context.DeadlineExceeded
}

// Begin registers a call until end is called. If the connection is draining or closed,
// ok is false and the call must not be sent: its outcome would be unknown, and some
// calls cannot be retried after that.
func (c *Conn) Begin() (end func(), ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.draining {
		return nil, false
	}
	c.mu.calls++
	return c.endCall, true
}

func (c *Conn) endCall() {
	c.mu.Lock()
	c.mu.calls--
	last := c.mu.draining && c.mu.calls == 0
	stop := c.mu.stop
	c.mu.Unlock()
	if last && stop != nil && stop() {
		c.Close()
	}
}

// Drain lets no further call begin. It closes the connection when the calls in progress
// have ended, or when ctx ends.
func (c *Conn) Drain(ctx context.Context) {
	c.mu.Lock()
	c.mu.draining = true
	busy := c.mu.calls > 0
	if busy {
		c.mu.stop = context.AfterFunc(ctx, c.Close)
	}
	c.mu.Unlock()
	if !busy {
		c.Close()
	}
}

// Close ends the connection and every call on it.
func (c *Conn) Close() {
	c.mu.Lock()
	c.mu.draining = true
	c.mu.Unlock()
	_ = c.raw.Close()
	_ = c.http.Close()
}
