package cluster

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"holdfast/driver"
	"holdfast/engine/cluster/internal/dial"
	"holdfast/engine/cluster/internal/mux"
	"holdfast/wire"
	"holdfast/wire/holdfastv1"
)

// clients is short for the receiver in method expressions such as clients.GetLock.
type clients = dial.Clients

// An rpc is one of the service's unary calls.
type rpc[Req, Res any] func(clients, context.Context, *connect.Request[Req]) (*connect.Response[Res], error)

// telling is call, which also says which server it asked last.
func telling[Req, Res any](call rpc[Req, Res], server *string) rpc[Req, Res] {
	return func(c clients, ctx context.Context, req *connect.Request[Req]) (*connect.Response[Res], error) {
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
func unary[Req, Res any](ctx context.Context, m *mux.Mux, again repeat, call rpc[Req, Res], req *Req) (*Res, bool, *driver.Error) {
	var (
		last  *driver.Error
		maybe bool
		not   *mux.Stream
	)
	back, first := m.NewBackoff(), time.Now()
	for {
		st, err := m.Stream(ctx, not)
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
		end, ok := st.Conn.Begin()
		if !ok {
			not = st
			continue
		}
		began := time.Now()
		try, cancel := context.WithTimeout(ctx, mux.MaxSilence)
		done := st.Monitor()
		res, err := call(st.Conn.RPC, try, connect.NewRequest(req))
		done()
		cancel()
		end()
		if err == nil {
			return res.Msg, maybe, nil
		}
		last = wire.FromError(err)
		maybe = maybe || last.Outcome != driver.No
		if last.Kind == driver.Denied && m.Rotate(ctx, st, time.Now()) {
			not = st
			continue
		}
		if last.Kind == driver.Overloaded && isRead(req) && time.Since(first) < defaultDeadline {
			if back.Wait(ctx); ctx.Err() == nil {
				continue
			}
		}
		if last.Kind == driver.Unavailable && (ctx.Err() == nil || time.Since(began) > time.Second) {
			// The server is gone, cannot serve, or has let the call hang:
			// look for another one, or for a new line.
			m.Unavailable(st, last)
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

// newerCall is unary for a method that older servers lack; lacking describes them.
func newerCall[Req, Res any](ctx context.Context, m *mux.Mux, again repeat, call rpc[Req, Res], req *Req, lacking string) (*Res, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	res, _, e := unary(ctx, m, again, call, req)
	if e == nil {
		return res, nil
	}
	if e.Kind == driver.Unsupported && wire.RemoteOf(e) == nil {
		e.Msg = "the server runs a release that " + lacking + ": upgrade every member"
	}
	return nil, e
}
