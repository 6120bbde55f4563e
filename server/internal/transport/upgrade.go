package transport

import (
	"io"
	"net"
	"time"
)

// MayUpgrade reports whether there is room for an optional second connection. These
// must not take the place of other clients' first ones.
func (r *Request) MayUpgrade() bool {
	r.tracker.mu.Lock()
	defer r.tracker.mu.Unlock()
	return len(r.tracker.conns) <= r.tracker.cfg.MaxConns/3
}

// Adopt makes a hijacked connection take the place of the request's body and
// response: drains observe its reads, and its writes have the write timeout.
func (r *Request) Adopt(c net.Conn) io.ReadWriter { return &adopted{conn: c, request: r} }

// HangUp is [Request.HangUp] for a hijacked connection.
func HangUp(c net.Conn) {
	_ = c.SetReadDeadline(time.Now().Add(-time.Second))
	time.AfterFunc(closeGrace, func() { _ = c.Close() })
}

type adopted struct {
	conn    net.Conn
	request *Request
	renewed time.Time // when the write deadline was set
}

// Read implements [io.Reader].
func (a *adopted) Read(p []byte) (int, error) { return a.request.read(a.conn, p) }

// Write implements [io.Writer]. Moving the deadline for every message would be costly, so
// a write may take up to a sixteenth longer than the timeout.
func (a *adopted) Write(p []byte) (int, error) {
	if timeout := a.request.tracker.cfg.WriteTimeout; time.Since(a.renewed) >= timeout/16 {
		a.renewed = time.Now()
		_ = a.conn.SetWriteDeadline(a.renewed.Add(timeout + timeout/16))
	}
	return a.conn.Write(p)
}
