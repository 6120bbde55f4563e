//go:build integration

package zklock

import (
	"context"
	"encoding/binary"
	"net"
	"strings"
	"sync"
	"testing"
)

// A busyConn is to a server that has too much to do: it drops each request about
// a lock undone the first time, and says so.
type busyConn struct {
	net.Conn
	mu      sync.Mutex
	asked   map[string]bool // what was asked before
	dropped map[uint32]bool // by the request's number
}

func (c *busyConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	what := string(b[8:])
	if c.asked[what] || !strings.Contains(what, "/locks/") {
		return c.Conn.Write(b)
	}
	c.asked[what] = true
	// The server is asked for something harmless instead.
	xid := binary.BigEndian.Uint32(b[4:])
	c.dropped[xid] = true
	if _, err := c.Conn.Write(newMessage(int32(xid), opExists).string("/").bool(false).frame()); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Read is called for the length of an answer, and then for the answer.
func (c *busyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	if n >= 16 && c.dropped[binary.BigEndian.Uint32(b)] {
		throttled := int32(codeThrottled)
		binary.BigEndian.PutUint32(b[12:], uint32(throttled))
	}
	return n, err
}

// A server that is busy for a moment delays a request, and dooms none.
func TestBusyServer(t *testing.T) {
	t.Parallel()
	newWorld(t).play(t, t.Name(), func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return &busyConn{Conn: conn, asked: make(map[string]bool), dropped: make(map[uint32]bool)}, err
	})
}
