package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"holdfast/cmd/internal/cli/output"
)

// An OutageReporter prints when the service becomes unreachable and reachable again.
// It tracks connections, because the client retries silently.
type OutageReporter struct {
	W io.Writer

	mu        sync.Mutex
	conns     int  // open now
	connected bool // a connection was open before
	reported  bool // an outage is in progress
	Silent    bool // print nothing
}

// Dial opens a tracked connection.
func (o *OutageReporter) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil {
		if ctx.Err() != context.Canceled {
			o.down(fmt.Sprintf("no server answers at %s", address), err)
		}
		return nil, err
	}
	o.conns++
	o.connected = true
	c := &trackedConn{Conn: conn, o: o, address: address, since: time.Now()}
	if o.reported {
		// Without a leader, the client tries each server only briefly.
		time.AfterFunc(redirectWindow, c.reportRecovery)
	}
	return c, nil
}

// redirectWindow bounds the life of a connection that only learns the leader's
// address.
const redirectWindow = 400 * time.Millisecond

// down reports an outage once, unless there never was a connection. mu must be held.
func (o *OutageReporter) down(what string, err error) {
	if o.Silent || o.reported || !o.connected || o.conns > 0 {
		return
	}
	o.reported = true
	if err != nil {
		what += fmt.Sprintf(" (%s)", output.Printable(err.Error()))
	}
	fmt.Fprintf(o.W, "holdfast: %s; trying again until it is back, or until interrupted\n", what)
}

// IsDown reports whether an outage was reported and has not ended.
func (o *OutageReporter) IsDown() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.reported
}

// Stop ends reporting, before the client is closed on purpose.
func (o *OutageReporter) Stop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.Silent = true
}

type trackedConn struct {
	net.Conn
	o       *OutageReporter
	address string
	since   time.Time
	once    sync.Once
	closed  bool // it ended; o.mu is held
}

// reportRecovery reports the end of an outage if c is still open.
func (c *trackedConn) reportRecovery() {
	c.o.mu.Lock()
	defer c.o.mu.Unlock()
	if c.closed || !c.o.reported || c.o.Silent {
		return
	}
	c.o.reported = false
	fmt.Fprintf(c.o.W, "holdfast: connected to %s again; resuming without a gap\n", c.address)
}

// Read implements net.Conn.
func (c *trackedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		c.ended(err)
	}
	return n, err
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	err := c.Conn.Close()
	c.ended(nil)
	return err
}

func (c *trackedConn) ended(why error) {
	c.once.Do(func() {
		c.o.mu.Lock()
		defer c.o.mu.Unlock()
		c.closed = true
		c.o.conns--
		ours := why == nil || errors.Is(why, net.ErrClosed)
		if ours && time.Since(c.since) < redirectWindow {
			return // a follower was asked, and named the leader
		}
		if ours || why == io.EOF {
			why = nil // an orderly close needs no detail
		}
		c.o.down("the server at "+c.address+" went away", why)
	})
}
