package v1rpc

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"connectrpc.com/connect"

	"holdfast/driver"
	"holdfast/server/core"
	"holdfast/server/internal/service"
	"holdfast/wire"
	pb "holdfast/wire/holdfastv1"
	rpc "holdfast/wire/holdfastv1/holdfastv1connect"
)

type sessionConn = connect.BidiStream[pb.SessionRequest, pb.SessionResponse]

// stream translates the frames of a session stream. The handler's goroutine reads,
// and another one writes the responses, which arrive in any order.
type stream struct {
	*service.Stream
	out *outbox
}

func session(ctx context.Context, conn *sessionConn) error {
	c := callOf(ctx)
	err := c.Admit(ctx, "Session")
	if err == nil {
		err = c.serveStream(ctx, conn)
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return c.finish(rpc.LockServiceSessionProcedure, err, 0)
}

func (c *call) serveStream(ctx context.Context, conn *sessionConn) (err error) {
	st := &stream{out: newOutbox()}
	if st.Stream, err = c.OpenStream(conn.RequestHeader().Get(wire.UnreachedHeader), st.detached); err != nil {
		return err
	}
	st.out.schedule = st.AfterAnswers
	var writer sync.WaitGroup
	defer writer.Wait()
	defer st.Close(nil) // after a panic
	c.request.Streaming()
	context.AfterFunc(st.Context(), func() {
		st.out.close()
		c.request.HangUp()
	})
	if st.ForwardTo != nil {
		c.request.Submitted()
		c.forwardStream(st.Stream, conn)
		return context.Cause(st.Context())
	}
	c.request.Passive(st.Idle)
	// After an upgrade no read of the request would notice its end.
	defer context.AfterFunc(ctx, func() { st.Close(connect.NewError(connect.CodeCanceled, ctx.Err())) })()
	messages := c.offerUpgrade(conn)
	writer.Go(func() {
		defer messages.close()
		st.Close(st.out.writeTo(messages.send))
	})
	for err == nil {
		var req *pb.SessionRequest
		if req, err = messages.receive(st.Context()); err == nil {
			err = st.handle(req.GetFrames())
		}
	}
	c.request.Submitted()
	st.Close(err)
	return context.Cause(st.Context())
}

// handle submits the frames of one message: keepalives first, then attaches, which
// other frames may depend on, then the rest in order. An error ends the stream.
func (st *stream) handle(frames []*pb.ClientFrame) error {
	if len(frames) > wire.MaxFramesPerRequest {
		return service.Invalid("a message has %d frames: want at most %d", len(frames), wire.MaxFramesPerRequest)
	}
	type keepalive struct{ frame, session uint64 }
	var unattached []keepalive
	var attaches []service.AttachRequest
	ctx := st.Context()
	for _, f := range frames {
		if f.Id == 0 {
			return service.Invalid("a frame has id 0: want a number above 0, which its answer carries")
		}
		for _, id := range f.GetKeepAlives().GetSessionIds() {
			if ctx.Err() == nil && st.KeepAlive(core.SessionID(id), st.renewed(f.Id, id)) != nil {
				unattached = append(unattached, keepalive{f.Id, id})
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
	st.Attach(attaches)
	for _, k := range unattached {
		done := st.renewed(k.frame, k.session)
		if err := st.KeepAlive(core.SessionID(k.session), done); err != nil && ctx.Err() == nil {
			done(service.Lease{}, err)
		}
	}
	for _, f := range frames {
		if err := st.submit(f); err != nil && ctx.Err() == nil {
			st.respond(&pb.ServerFrame{Id: f.Id}, err)
		}
	}
	st.Flush()
	return context.Cause(ctx)
}

// submit handles a frame, apart from the attaches and keepalives that went before.
func (st *stream) submit(f *pb.ClientFrame) error {
	if m := f.GetAcquire(); m != nil {
		return st.acquire(f.Id, m)
	}
	out := &pb.ServerFrame{Id: f.Id}
	done := func(err error) { st.respond(out, err) }
	switch b := f.Body.(type) {
	case *pb.ClientFrame_Attach:
		return nil
	case *pb.ClientFrame_KeepAlives:
		if len(b.KeepAlives.GetSessionIds()) == 0 {
			out.Body = &pb.ServerFrame_KeepAlives{KeepAlives: &pb.KeepAlivesResponse{}}
			done(st.Probe())
		}
		return nil
	case *pb.ClientFrame_Open:
		r, response := openRequest(b.Open)
		return st.Open(r, func(o service.Opened, err error) {
			out.Body = &pb.ServerFrame_Open{Open: response(o)}
			done(err)
		})
	case *pb.ClientFrame_Cancel:
		out.Body = &pb.ServerFrame_Cancel{Cancel: &pb.CancelResponse{}}
		return st.Free(cancelCommand(b.Cancel), done)
	case *pb.ClientFrame_Release:
		out.Body = releasedBody
		return st.Free(releaseCommand(b.Release), done)
	case *pb.ClientFrame_End:
		out.Body = &pb.ServerFrame_End{End: &pb.EndSessionResponse{}}
		return st.Free(core.End{ID: sessionID(b.End.Session)}, done)
	}
	return service.Refuse(driver.Unsupported, "this server does not know what the frame asks for: it may be older than the client")
}

var releasedBody = &pb.ServerFrame_Release{Release: &pb.ReleaseResponse{}}

func (st *stream) acquire(id uint64, m *pb.AcquireRequest) error {
	return st.Acquire(acquireRequest(m), func(place int) {
		st.respond(&pb.ServerFrame{Id: id, Body: &pb.ServerFrame_Queued{Queued: &pb.QueuedNotice{Place: uint32(place)}}}, nil)
	}, func(g service.Grant, err error) {
		st.respond(&pb.ServerFrame{Id: id, Body: &pb.ServerFrame_Acquire{Acquire: acquireResponse(g)}}, err)
	})
}

// respond queues f, with err in place of its body if err is set. It never blocks.
func (st *stream) respond(f *pb.ServerFrame, err error) {
	if err != nil {
		st.ObserveRefusal(err)
		f.Body = &pb.ServerFrame_Error{Error: wire.ErrorInfo(classify(err))}
	}
	if !st.out.put(f) {
		st.Close(errSlowClient)
	}
}

// renewed returns the callback that queues the response to one keepalive.
func (st *stream) renewed(frame, session uint64) func(service.Lease, error) {
	return func(l service.Lease, err error) {
		p := &pb.SessionPulse{SessionId: session}
		if err != nil {
			p.Error = wire.ErrorInfo(classify(err))
		} else {
			p.Alive = keepAliveResponse(l)
		}
		if !st.out.putKeepAlive(frame, p) {
			st.Close(errSlowClient)
		}
	}
}

func (st *stream) detached(id core.SessionID, reason string) {
	st.respond(&pb.ServerFrame{Body: &pb.ServerFrame_Detached{Detached: &pb.DetachedNotice{SessionId: uint64(id), Reason: reason}}}, nil)
}
