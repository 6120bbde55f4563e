package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"holdfast/internal/cli/output"
)

// An OutageReporter tells a person that the line to the service broke, and that it
// stands again. The client itself only tries again. It looks at the connections,
// because nothing else of a quiet watch shows that nobody is there.
type OutageReporter struct {
	W io.Writer

	mu        sync.Mutex
	conns     int  // that stand
	connected bool // one stood before
	reported  bool // that none stands
	Silent    bool // the command is about to end
}

// Dial opens a connection, and looks at it from then on.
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
		// While nobody leads, the others are asked in turn, and soon left.
		time.AfterFunc(redirectWindow, c.reportRecovery)
	}
	return c, nil
}

// redirectWindow is the longest that a line stands which the client leaves because its
// server only named the leader: less than any server may take to answer.
const redirectWindow = 400 * time.Millisecond

// down tells once that no line stands; mu is held. Before the first one stood,
// that is for the caller to say.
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

// Stop silences o: what follows is wanted.
func (o *OutageReporter) Stop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.Silent = true
}

// trackedConn is a connection whose end is noticed.
type trackedConn struct {
	net.Conn
	o       *OutageReporter
	address string
	since   time.Time
	once    sync.Once
	closed  bool // it ended; o.mu is held
}

// reportRecovery tells that a line is there again, if it still is.
func (c *trackedConn) reportRecovery() {
	c.o.mu.Lock()
	defer c.o.mu.Unlock()
	if c.closed || !c.o.reported || c.o.Silent {
		return
	}
	c.o.reported = false
	fmt.Fprintf(c.o.W, "holdfast: connected to %s again; going on without a gap\n", c.address)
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
			why = nil // one side closed the line: no more to say
		}
		c.o.down("the server at "+c.address+" went away", why)
	})
}
