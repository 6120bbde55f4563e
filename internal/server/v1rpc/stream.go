package v1rpc

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	"holdfast/internal/driver"
	"holdfast/internal/server/service"
	"holdfast/internal/server/transport"
	"holdfast/internal/state/core"
	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
	rpc "holdfast/internal/wire/holdfastv1/holdfastv1connect"
)

type sessionConn = connect.BidiStream[pb.SessionRequest, pb.SessionResponse]

// A messageConn carries the messages of a session stream. One goroutine receives, and
// another one sends. A received message is valid until the next one.
type messageConn interface {
	Receive() (*pb.SessionRequest, error)
	Send(*pb.SessionResponse) error
}

// A clientConn is the connection of a stream that this member serves.
type clientConn interface {
	messageConn
	// Socket returns the upgraded connection to which Send writes, or nil. Only the sender may call it.
	Socket() *transport.Adopted
}

// stream translates the frames of a session stream. One goroutine reads,
// and another one writes the responses, which arrive in any order.
type stream struct {
	*service.Stream
	out *outbox
}

func session(ctx context.Context, conn *sessionConn) error {
	c := callOf(ctx)
	return c.finish(rpc.LockServiceSessionProcedure, c.serveSession(ctx, conn), 0)
}

func (c *call) serveSession(ctx context.Context, conn *sessionConn) error {
	st, err := c.openStream(ctx, conn.RequestHeader())
	if err != nil {
		return err
	}
	defer st.Close(nil)
	c.request.Streaming()
	context.AfterFunc(st.Context(), func() {
		c.request.Pace() // a change of leader ends all streams at once
		c.request.HangUp()
	})
	if st.ForwardTo != nil {
		return c.forwardStream(st, conn, conn.RequestHeader())
	}
	// After an upgrade no read of the request would notice its end.
	defer context.AfterFunc(ctx, func() { st.Close(connect.NewError(connect.CodeCanceled, ctx.Err())) })()
	messages := c.offerUpgrade(st.Context(), conn)
	defer messages.close()
	return c.serveStream(st, messages, conn.RequestHeader())
}

// openStream returns a stream that the caller must close.
func (c *call) openStream(ctx context.Context, header http.Header) (_ *stream, err error) {
	if err := c.Admit(ctx, "Session"); err != nil {
		return nil, err
	}
	c.AwaitElection(ctx)
	c.request.Pace()
	st := &stream{out: newOutbox()}
	unreached := header.Get(wire.UnreachedHeader)
	if c.api.Service.Dismisses(c.request.ConnectedAt()) {
		unreached = ""
		c.request.Header().Set("Connection", "close") // or the client would use it for its next try
	}
	if st.Stream, err = c.OpenStream(unreached, st); err != nil {
		return nil, err
	}
	st.out.schedule = st.AfterAnswers
	context.AfterFunc(st.Context(), st.out.close)
	return st, nil
}

// serveStream serves st until it is closed, which must also interrupt conn.
func (c *call) serveStream(st *stream, conn clientConn, header http.Header) error {
	var writer sync.WaitGroup
	defer writer.Wait()
	defer st.Close(nil) // after a panic
	c.request.Passive(st.Idle)
	if header.Get(wire.MembersHeader) != "" {
		st.FollowMembers(st.sendMembers)
	}
	writer.Go(func() { st.Close(st.out.writeTo(conn)) })
	err := st.readAll(conn)
	c.request.Submitted()
	st.Close(err)
	return st.err()
}

// err returns the reason why st was closed, or nil if the client ended it.
func (st *stream) err() error {
	if err := context.Cause(st.Context()); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// handle submits the frames of one message: keepalives first, then attaches, which
// other frames may depend on, then the rest in order. An error ends the stream.
// The caller must flush.
func (st *stream) handle(frames []*pb.ClientFrame) error {
	if len(frames) > wire.MaxFramesPerRequest {
		return service.Invalid("a message has %d frames: want at most %d", len(frames), wire.MaxFramesPerRequest)
	}
	type keepalive struct {
		frame   uint64
		session core.SessionID
	}
	var unattached []keepalive
	var attaches []service.AttachRequest
	ctx := st.Context()
	for _, f := range frames {
		if f.Id == 0 {
			return service.Invalid("a frame has id 0: want a number above 0, which its answer carries")
		}
		for _, id := range f.GetKeepAlives().GetSessionIds() {
			if ctx.Err() == nil && st.KeepAlive(f.Id, core.SessionID(id)) != nil {
				unattached = append(unattached, keepalive{f.Id, core.SessionID(id)})
			}
		}
		if m := f.GetAttach(); m != nil {
			attaches = append(attaches, service.AttachRequest{
				Session: sessionID(m.Session), Secret: secretOf(m.Session), Instance: m.Instance, Number: m.Number,
				Done: func(ttl time.Duration, err error) {
					st.respond(&pb.ServerFrame{Id: f.Id, Body: &pb.ServerFrame_Attach{Attach: &pb.AttachResponse{TtlMs: wire.Millis(ttl)}}}, err)
				},
			})
		}
	}
	st.Flush() // the keepalives must not wait for any lookup
	if len(attaches) > 0 {
		st.Attach(attaches)
	}
	for _, k := range unattached {
		if err := st.KeepAlive(k.frame, k.session); err != nil && ctx.Err() == nil {
			st.Renewed(k.frame, k.session, service.Lease{}, err)
		}
	}
	for _, f := range frames {
		if err := st.submit(f); err != nil && ctx.Err() == nil {
			st.respond(&pb.ServerFrame{Id: f.Id}, err)
		}
	}
	return context.Cause(ctx)
}

// submit handles a frame, apart from the attaches and keepalives that went before.
func (st *stream) submit(f *pb.ClientFrame) error {
	switch b := f.Body.(type) {
	case *pb.ClientFrame_Acquire:
		return st.Acquire(f.Id, acquireRequest(b.Acquire))
	case *pb.ClientFrame_Release:
		return st.Free(f.Id, releaseCommand(b.Release))
	case *pb.ClientFrame_ConfirmRun:
		return st.ConfirmRun(f.Id, sessionID(b.ConfirmRun.GetSession()), b.ConfirmRun.GetToken())
	case *pb.ClientFrame_Cancel:
		return st.Free(f.Id, cancelCommand(b.Cancel))
	case *pb.ClientFrame_End:
		return st.Free(f.Id, core.End{ID: sessionID(b.End.Session)})
	case *pb.ClientFrame_Attach:
		return nil
	case *pb.ClientFrame_KeepAlives:
		if len(b.KeepAlives.GetSessionIds()) == 0 {
			st.respond(&pb.ServerFrame{Id: f.Id, Body: &pb.ServerFrame_KeepAlives{KeepAlives: &pb.KeepAlivesResponse{}}}, st.Probe())
		}
		return nil
	case *pb.ClientFrame_Open:
		id := f.Id
		r, response := openRequest(b.Open)
		return st.Open(r, func(o service.Opened, err error) {
			st.respond(&pb.ServerFrame{Id: id, Body: &pb.ServerFrame_Open{Open: response(o)}}, err)
		})
	}
	return service.Refuse(driver.Unsupported, "this server does not know what the frame asks for: it may be older than the client")
}

// respond queues f, with err in place of its body if err is set. It never blocks.
func (st *stream) respond(f *pb.ServerFrame, err error) {
	if err != nil {
		st.ObserveRefusal(err)
		f.Body = &pb.ServerFrame_Error{Error: wire.ErrorInfo(classify(err))}
	}
	st.closeUnless(st.out.put(f))
}

// closeUnless ends the stream if a response did not fit into the outbox.
func (st *stream) closeUnless(queued bool) {
	if !queued {
		st.Close(errSlowClient)
	}
}

// Queued implements [service.Responder].
func (st *stream) Queued(id uint64, place int) {
	st.respond(&pb.ServerFrame{Id: id, Body: &pb.ServerFrame_Queued{Queued: &pb.QueuedNotice{Place: uint32(place)}}}, nil)
}

// Acquired implements [service.Responder].
func (st *stream) Acquired(id uint64, g service.Grant, err error) {
	if err != nil {
		st.respond(&pb.ServerFrame{Id: id}, err)
		return
	}
	st.closeUnless(st.out.putGrant(id, g))
}

// Confirmed implements [service.Responder].
func (st *stream) Confirmed(id uint64, err error) {
	if err != nil {
		st.respond(&pb.ServerFrame{Id: id}, err)
		return
	}
	st.closeUnless(st.out.putConfirmation(id))
}

// Freed implements [service.Responder].
func (st *stream) Freed(id uint64, cmd core.Command, revoked bool, err error) {
	switch cmd.(type) {
	case core.Cancel:
		st.respond(&pb.ServerFrame{Id: id, Body: &pb.ServerFrame_Cancel{Cancel: &pb.CancelResponse{}}}, err)
	case core.End:
		st.respond(&pb.ServerFrame{Id: id, Body: &pb.ServerFrame_End{End: &pb.EndSessionResponse{}}}, err)
	default:
		if err != nil || revoked {
			st.respond(&pb.ServerFrame{Id: id, Body: &pb.ServerFrame_Release{Release: &pb.ReleaseResponse{Ended: true}}}, err)
			return
		}
		st.closeUnless(st.out.putRelease(id))
	}
}

// Renewed implements [service.Responder].
func (st *stream) Renewed(id uint64, session core.SessionID, l service.Lease, err error) {
	p := &pb.SessionPulse{SessionId: uint64(session)}
	if err != nil {
		p.Error = wire.ErrorInfo(classify(err))
	} else {
		p.Alive = keepAliveResponse(l)
	}
	st.closeUnless(st.out.putKeepAlive(id, p))
}

func (st *stream) sendMembers(addrs []string) {
	st.respond(&pb.ServerFrame{Body: &pb.ServerFrame_Members{Members: &pb.MembersNotice{Addresses: addrs}}}, nil)
}

// Detached implements [service.Responder].
func (st *stream) Detached(session core.SessionID, reason string) {
	st.respond(&pb.ServerFrame{Body: &pb.ServerFrame_Detached{Detached: &pb.DetachedNotice{SessionId: uint64(session), Reason: reason}}}, nil)
}
