package peer

import (
	"net"
	"sync"
)

// outConn is a dialled connection, below TLS, whose Write does not block after
// start. The sender writes to the socket itself, which saves waking a goroutine
// for each message. What the socket does not take waits for flush.
type outConn struct {
	net.Conn
	tryWrite func([]byte) int // nil before start
	wake     chan struct{}    // asks for a flush

	mu      sync.Mutex
	backlog []byte
	unsent  int // the backlog, and what flush is writing
}

// start ends the handshake. Nothing else may be using c.
func (c *outConn) start(wake chan struct{}) { c.tryWrite, c.wake = nonblockingWriter(c.Conn), wake }

// Write implements net.Conn. After start, flush reports the errors.
func (c *outConn) Write(b []byte) (int, error) {
	if c.tryWrite == nil {
		return c.Conn.Write(b)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	rest := b
	if c.unsent == 0 {
		rest = b[c.tryWrite(b):]
	}
	if len(rest) > 0 {
		c.backlog, c.unsent = append(c.backlog, rest...), c.unsent+len(rest)
		signal(c.wake)
	}
	return len(b), nil
}

func (c *outConn) buffered() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.unsent
}

// flush writes the current backlog. It has no timeout: the lane's pinger closes a
// connection that makes no progress.
func (c *outConn) flush() error {
	c.mu.Lock()
	b := c.backlog
	c.backlog = nil
	c.mu.Unlock()
	for len(b) > 0 {
		n, err := c.Conn.Write(b[:min(len(b), writeChunk)])
		if err != nil {
			return err
		}
		c.mu.Lock()
		b, c.unsent = b[n:], c.unsent-n
		c.mu.Unlock()
	}
	return nil
}
