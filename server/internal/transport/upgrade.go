package transport

import (
	"io"
	"net"
	"time"
)

const lingerPause = 100 * time.Millisecond

// MayUpgrade reports whether there is room for an optional second connection. These
// must not take the place of other clients' first ones.
func (r *Request) MayUpgrade() bool {
	r.tracker.mu.Lock()
	defer r.tracker.mu.Unlock()
	return len(r.tracker.conns) <= r.tracker.cfg.MaxConns/3
}

// HandOver hijacks the request's connection for another request to adopt. It is never evicted.
func (r *Request) HandOver() (net.Conn, error) {
	usageOf(r.conn).begin()
	c, _, err := r.control.Hijack()
	return c, err
}

// Upgraded is a connection that has switched protocols, and that its request goes on serving.
type Upgraded struct {
	adopted
	early []byte // input that came with the request
}

// Upgrade hijacks the request's connection. The caller must answer on it, and close it.
func (r *Request) Upgrade() (*Upgraded, error) {
	c, buffered, err := r.control.Hijack()
	if err != nil {
		return nil, err
	}
	r.tracker.mu.Lock()
	r.tracker.pending[r] = struct{}{}
	r.tracker.mu.Unlock()
	early, _ := buffered.Peek(buffered.Reader.Buffered())
	return &Upgraded{adopted: adopted{conn: c, request: r}, early: early}, nil
}

// Read implements [io.Reader].
func (u *Upgraded) Read(p []byte) (int, error) {
	if len(u.early) == 0 {
		return u.adopted.Read(p)
	}
	n := copy(p, u.early)
	u.early = u.early[n:]
	return n, nil
}

// HangUp ends reads at once, and writes after a grace period.
func (u *Upgraded) HangUp() { HangUp(u.conn) }

// Linger discards input, after HangUp, until the client pauses or the grace period ends.
// Closing with unread input resets the connection, and the client could lose the last write.
func (u *Upgraded) Linger() {
	for buf, err := make([]byte, 32<<10), error(nil); err == nil; {
		_ = u.conn.SetReadDeadline(time.Now().Add(lingerPause))
		_, err = u.conn.Read(buf)
	}
}

// Close closes the connection.
func (u *Upgraded) Close() { _ = u.conn.Close() }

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
