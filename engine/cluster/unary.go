package cluster

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"holdfast/driver"
	"holdfast/wire"
	"holdfast/wire/holdfastv1"
	"holdfast/wire/holdfastv1/holdfastv1connect"
)

// A rpc is one of the service's unary calls.
type rpc[Req, Res any] func(holdfastv1connect.LockServiceClient, context.Context, *connect.Request[Req]) (*connect.Response[Res], error)

// telling is call, which also says which server it asked last.
func telling[Req, Res any](call rpc[Req, Res], server *string) rpc[Req, Res] {
	return func(c holdfastv1connect.LockServiceClient, ctx context.Context, req *connect.Request[Req]) (*connect.Response[Res], error) {
		defer func() { *server = req.Peer().Addr }()
		return call(c, ctx, req)
	}
}

// repeat says when a unary call without an answer is made again.
type repeat uint8

const (
	// always: the call may take effect twice without harm (reads, and calls
	// that carry a request ID).
	always repeat = iota + 1
	// ifNot: only if the service says that it did not happen.
	ifNot
)

// unary makes a call on the current connection, and makes it again after the
// next reconnect while no server can say what came of it, until ctx ends. The
// second result reports that an earlier try may have taken effect.
func unary[Req, Res any](ctx context.Context, l *link, again repeat, call rpc[Req, Res], req *Req) (*Res, bool, *driver.Error) {
	var (
		last  *driver.Error
		maybe bool
		not   *stream
	)
	back, first := backoff{l: l}, time.Now()
	for {
		st, err := l.stream(ctx, not)
		if err != nil {
			e := wire.FromError(err)
			if last != nil {
				e.Err = last
			}
			if maybe {
				e.Outcome = driver.Unknown
			}
			return nil, maybe, withSentinel(e)
		}
		end, ok := st.conn.begin()
		if !ok {
			not = st
			continue
		}
		began := time.Now()
		try, cancel := context.WithTimeout(ctx, maxSilence)
		done := st.await()
		res, err := call(st.conn.rpc, try, connect.NewRequest(req))
		done()
		cancel()
		end()
		if err == nil {
			return res.Msg, maybe, nil
		}
		last = wire.FromError(err)
		maybe = maybe || last.Outcome != driver.No
		if last.Kind == driver.Denied && l.rotate(ctx, st, time.Now()) {
			not = st
			continue
		}
		if last.Kind == driver.Overloaded && isRead(req) && time.Since(first) < defaultDeadline {
			if back.wait(ctx, false); ctx.Err() == nil {
				continue
			}
		}
		if last.Kind == driver.Unavailable && (ctx.Err() == nil || time.Since(began) > time.Second) {
			// The server is gone, cannot serve, or has let the call hang:
			// look for another one, or for a new line.
			l.refusedUnary(st, last)
			not = st
		}
		if last.Kind != driver.Unavailable || ctx.Err() != nil || (again == ifNot && maybe) {
			if maybe && last.Kind == driver.Unavailable {
				last.Outcome = driver.Unknown
			}
			return nil, maybe, withSentinel(last)
		}
	}
}

// isRead reports whether req is one of the calls that a busy server sheds first. They
// are retried; a write that is refused as overloaded may need an operator.
func isRead(req any) bool {
	switch req.(type) {
	case *holdfastv1.GetLockRequest, *holdfastv1.ListLocksRequest, *holdfastv1.ListSessionsRequest, *holdfastv1.CheckTokenRequest,
		*holdfastv1.PollRequest, *holdfastv1.ListAuditRequest, *holdfastv1.ListRefusalsRequest, *holdfastv1.SignTokenRequest, *holdfastv1.KeyTokenRequest:
		return true
	}
	return false
}

// refusedUnary leaves st after a unary call learned that its server is gone or
// cannot serve.
func (l *link) refusedUnary(st *stream, e *driver.Error) {
	hint := ""
	if r := wire.RemoteOf(e); r != nil {
		hint, _ = r.Leader()
	}
	if hint != "" && hint == st.unreached {
		// The follower forwards the sessions, but not this call. Their leases depend on
		// the stream, so it is left only once the leader can be reached.
		select {
		case st.needDirect <- struct{}{}:
		default:
		}
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	st.refused = true
	l.leaveLocked(st, e, hint)
}
