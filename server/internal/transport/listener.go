package transport

import (
	"maps"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/server/internal/spool"
)

// reservedConns is the number of connections beyond the limit that members and probes
// may have. They use some of the files that connLimit sets aside.
const reservedConns = 16

// Listen tracks the connections of l. At the limit, a new one takes the place of one
// that is idle. If there is none it is closed at once, so that its client tries another
// server.
func (t *Tracker) Listen(l net.Listener) net.Listener { return listener{l, t} }

// Reserved marks a listener for [Tracker.Listen] or [Tracker.Split] whose connections are
// accepted even when busy clients have reached the limit.
type Reserved struct{ net.Listener }

type listener struct {
	net.Listener
	tracker *Tracker
}

// Accept implements [net.Listener].
func (l listener) Accept() (net.Conn, error) {
	_, reserved := l.Listener.(Reserved)
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if tracked := l.tracker.add(c, reserved); tracked != nil {
			return tracked, nil
		}
		_ = c.Close()
	}
}

func (t *Tracker) add(c net.Conn, reserved bool) *conn {
	t.admission.Lock()
	defer t.admission.Unlock()
	limit := t.cfg.MaxConns
	if reserved {
		limit += reservedConns
	}
	t.evict(limit)
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.conns) >= limit {
		if !t.refusing {
			t.cfg.Logger.Warn("too many connections: refusing new ones; raise the limit on open files", "connections", t.cfg.MaxConns)
		}
		t.refusing = true
		return nil
	}
	if len(t.conns) <= t.cfg.MaxConns*9/10 {
		t.refusing, t.evicting = false, false
	}
	tracked := &conn{Conn: c, tracker: t, accepted: time.Now(), usage: usage{lastUsed: time.Now()}}
	_, socket := c.(*net.TCPConn)
	tracked.paced = socket && !reserved
	t.conns[tracked] = struct{}{}
	t.crowded.Store(len(t.conns) > pacedConns)
	return tracked
}

// evict closes idle connections until there are fewer than limit. It closes one percent
// more, so that a large server does not search for each new connection.
func (t *Tracker) evict(limit int) {
	var conns []*conn
	t.mu.Lock()
	if len(t.conns) >= limit {
		conns = slices.Collect(maps.Keys(t.conns))
	}
	t.mu.Unlock()
	if conns == nil || time.Now().Before(t.searchAt) {
		return
	}
	began := time.Now()
	idle := evictionOrder(conns)
	if len(idle) == 0 {
		t.searchAt = time.Now().Add(10 * time.Since(began)) // bounds the time that vain searches take
		return
	}
	if !t.evicting {
		t.cfg.Logger.Warn("too many connections: closing idle ones; look for a client that leaks them, or raise the limit on open files",
			"connections", t.cfg.MaxConns, "longest_idle", idle[0].conn.RemoteAddr().String())
	}
	t.evicting = true
	for _, c := range idle[:min(len(idle), len(conns)-limit+1+limit/100)] {
		_ = c.conn.Close()
	}
}

type conn struct {
	net.Conn
	input
	usage    usage
	tracker  *Tracker
	accepted time.Time
	paced    bool        // it is a socket of a client
	inTurn   atomic.Bool // it has a turn at a handshake

	spool atomic.Pointer[spool.Writer] // set by an upgrade

	onClose []func() // guarded by Tracker.mu
}

// OnClose calls f once when c is closed, or at once if it already is. c must be a connection
// of [Tracker.Listen] or [Tracker.Split], as a TLS configuration sees it in the client's hello.
func OnClose(c net.Conn, f func()) {
	tracked := c.(*conn)
	tracked.tracker.mu.Lock()
	_, open := tracked.tracker.conns[tracked]
	if open {
		tracked.onClose = append(tracked.onClose, f)
	}
	tracked.tracker.mu.Unlock()
	if !open {
		f()
	}
}

// Read implements [net.Conn].
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.read(c.Conn, p)
	if c.inTurn.Load() {
		c.pace(newWork)
		c.endTurn()
	} else {
		c.pace(established)
	}
	return n, err
}

// Close implements [net.Conn].
func (c *conn) Close() error {
	c.done.Store(true)
	c.endTurn()
	c.tracker.mu.Lock()
	delete(c.tracker.conns, c)
	c.tracker.crowded.Store(len(c.tracker.conns) > pacedConns)
	onClose := c.onClose
	c.onClose = nil
	c.tracker.mu.Unlock()
	for _, f := range onClose {
		f()
	}
	return c.Conn.Close()
}

// Handoff is a listener for connections that were accepted elsewhere.
type Handoff struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
}

// NewHandoff returns a listener that reports addr as its address.
func NewHandoff(addr net.Addr) *Handoff {
	return &Handoff{addr, make(chan net.Conn), make(chan struct{})}
}

// Put passes c to Accept, or closes it if the listener is closed.
func (h *Handoff) Put(c net.Conn) {
	select {
	case h.conns <- c:
	case <-h.closed:
		_ = c.Close()
	}
}

// Accept implements [net.Listener].
func (h *Handoff) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.closed:
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener]. It must be called only once.
func (h *Handoff) Close() error {
	close(h.closed)
	return nil
}

// Addr implements [net.Listener].
func (h *Handoff) Addr() net.Addr { return h.addr }
