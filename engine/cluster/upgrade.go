package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"holdfast/internal/sessionconn"
	"holdfast/wire"
	"holdfast/wire/holdfastv1"
)

const (
	// A stream is upgraded once it has carried busyCalls calls, not counting
	// keepalives, within busyWindow. Other clients keep to one connection.
	busyCalls  = 8
	busyWindow = 5 * time.Second
	// endGrace is how long one of the two connections is read after the other has
	// ended. The last responses arrive on one, and the reason on the other.
	endGrace = 100 * time.Millisecond
	// upgradePause is how long no stream is upgraded after an upgraded one has failed.
	upgradePause = time.Minute
)

// upgrade is the state of a stream's move to a second connection. Package
// sessionconn describes the protocol.
type upgrade struct {
	notBefore time.Time
	busy      atomic.Bool
	second    atomic.Pointer[net.Conn] // set when the server has accepted it
	worked    atomic.Bool              // a response has arrived on it

	// Used by the writer only, until the stream has ended.
	calls  int
	since  time.Time
	writer *sessionconn.Writer
}

func (u *upgrade) countCall() {
	if u.busy.Load() {
		return
	}
	if time.Since(u.since) > busyWindow {
		u.calls, u.since = 0, time.Now()
	}
	u.calls++
	u.busy.Store(u.calls >= busyCalls && !time.Now().Before(u.notBefore))
}

// failed reports whether the second connection may be why its stream was left.
func (u *upgrade) failed(why error) bool {
	return errors.Is(why, errSilent) || u.writer != nil && !u.worked.Load() && wire.RemoteOf(why) == nil
}

// read handles responses until the stream ends.
func (st *stream) read() {
	var tried bool
	var drained chan struct{}
	res, err := st.bidi.Receive()
	for ; err == nil; res, err = st.bidi.Receive() {
		st.link.received(st, res)
		if !tried && st.upgrade.busy.Load() {
			tried = true
			if ticket := st.bidi.ResponseHeader().Get(sessionconn.TicketHeader); ticket != "" {
				st.tasks.Go(func() { st.holdSecond(ticket) })
			}
		}
		if second := st.upgrade.second.Load(); second != nil && drained == nil && len(res.Frames) == 0 {
			drained = make(chan struct{})
			st.tasks.Go(func() {
				err := st.readSecond(*second)
				close(drained)
				st.secondFailed(err)
			})
		}
	}
	if drained != nil {
		select {
		case <-drained:
		case <-time.After(endGrace):
		}
	}
	e, hint := wire.FromError(err), ""
	if r := wire.RemoteOf(e); r != nil {
		hint, _ = r.Leader()
	}
	st.link.leave(st, e, hint)
}

func (st *stream) readSecond(c net.Conn) error {
	r := sessionconn.NewReader(c)
	for first := true; ; first = false {
		res, err := r.ReadResponse()
		if err != nil {
			return err
		}
		if first {
			st.upgrade.worked.Store(true)
		}
		st.link.received(st, res)
	}
}

// secondFailed leaves the stream, unless the server soon ends it with a reason.
func (st *stream) secondFailed(err error) {
	select {
	case <-st.ctx.Done():
	case <-time.After(endGrace):
		st.link.leave(st, err, "")
	}
}

// send writes a message. After an error the stream is about to be left.
func (st *stream) send(req *holdfastv1.SessionRequest) error {
	u := &st.upgrade
	if u.writer == nil {
		second := u.second.Load()
		if second == nil {
			return st.bidi.Send(req)
		}
		if err := st.bidi.Send(&holdfastv1.SessionRequest{}); err != nil {
			return err
		}
		u.writer = sessionconn.NewWriter(*second)
	}
	err := u.writer.WriteRequest(req)
	if err != nil {
		st.secondFailed(err)
	}
	return err
}

// holdSecond opens the second connection, and closes it when the stream is left. If
// the upgrade fails, the stream goes on without it.
func (st *stream) holdSecond(ticket string) {
	ctx, cancel := context.WithTimeout(st.ctx, connectTimeout)
	defer cancel()
	raw, err := st.link.dial(ctx, "tcp", st.conn.resolved)
	if err == nil {
		defer raw.Close()
		stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
		c := secureHTTP1(raw, st.conn.addr, st.link.tls())
		if err = sessionconn.Upgrade(c, st.conn.addr, ticket); stop() && err == nil {
			st.upgrade.second.Store(&c)
			<-st.ctx.Done()
			return
		}
	}
	st.link.log.Debug("stream upgrade failed; continuing on HTTP/2", "server", st.conn.addr, "error", err)
}

// secureHTTP1 wraps c in TLS, unless config is nil.
func secureHTTP1(c net.Conn, addr string, config *tls.Config) net.Conn {
	if config == nil {
		return c
	}
	config = config.Clone()
	config.NextProtos = []string{"http/1.1"}
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(addr)
	}
	return tls.Client(c, config)
}
