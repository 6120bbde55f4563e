// Package connectgate guards the services of connectrpc.com/connect: a call that
// writes carries its fencing token in the header Fencing-Token, and is refused if
// a newer one was seen. Clients may speak Connect, gRPC or gRPC-Web.
//
// In the server, a [door.Door] remembers the marks and [New] puts it before
// handlers. Such a server has HTTP handlers beside its services, so holders arm
// the gate as that of any HTTP API, by httpgate.Endpoint and httpgate.Remote:
//
//	d, err := door.New(ctx, door.Config{Lock: "invoices", Marks: marks, MaxRequest: time.Minute})
//	rule := func(method string) *door.Door { return d }
//	mux.Handle(shopv1connect.NewInvoicesHandler(shop, connect.WithInterceptors(connectgate.New(rule))))
//	mux.Handle(httpgate.ArmPath, httpgate.Endpoint(d))
//
// The package imports fence, gate/door and connect.
package connectgate

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"connectrpc.com/connect"

	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/gate/door/rpcdoor"
)

// A Rule says which door a method is behind, by its full name, such as
// /shop.v1.Invoices/Pay. Nil lets it pass without a token: it must not write.
type Rule func(method string) *door.Door

// New returns the interceptor that puts doors before handlers. On a client it
// does nothing.
//
// The handler's return is the final answer: nothing of the call may take effect
// later, so it must leave no goroutine behind that writes. A stream of requests
// that is overtaken ends at its next message: receiving fails, and the context is
// cancelled. The handler must return soon, and must not look at a message that was
// not received without an error.
//
// Methods that stream their answers are refused: net/http gives no way to leave a
// client that does not take them, so one that was stopped could hold up every
// holder after it. Let such methods only read, or use package grpcgate.
func New(rule Rule) connect.Interceptor { return interceptor{rule} }

type interceptor struct{ rule Rule }

func (i interceptor) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, r connect.AnyRequest) (connect.AnyResponse, error) {
		if r.Spec().IsClient {
			return next(ctx, r)
		}
		d := i.rule(r.Spec().Procedure)
		if d == nil {
			return next(ctx, r)
		}
		visit, err := enter(door.WithCaller(ctx, r.Peer().Addr), d, r.Header())
		if err != nil {
			return nil, refusal(d, err)
		}
		defer visit.Leave()
		ctx, cancel := visit.Context(ctx)
		defer cancel()
		return next(ctx, r)
	}
}

func (interceptor) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (i interceptor) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, c connect.StreamingHandlerConn) error {
		d := i.rule(c.Spec().Procedure)
		if d == nil {
			return next(ctx, c)
		}
		if c.Spec().StreamType != connect.StreamTypeClient {
			return connect.NewError(connect.CodeUnimplemented, fmt.Errorf("gate %s: methods that stream their answers cannot be guarded here: send single requests", d.Name()))
		}
		visit, err := enter(door.WithCaller(ctx, c.Peer().Addr), d, c.RequestHeader())
		if err != nil {
			return refusal(d, err)
		}
		defer visit.Leave()
		stream, ctx, cancel := visit.Stream(ctx)
		defer cancel()
		g := &guarded{StreamingHandlerConn: c, stream: stream}
		err = next(ctx, g)
		switch {
		case err != nil && stream.Overtaken():
			return refusal(d, door.ErrOvertaken)
		case err != nil || g.answer == nil:
			return err
		}
		visit.Leave() // a client that does not take its answer holds nobody up
		return c.Send(g.answer)
	}
}

// A guarded stream is what the handler of one gets. Its one answer is sent when the
// handler has returned.
type guarded struct {
	connect.StreamingHandlerConn
	stream *door.Stream
	answer any
}

func (g *guarded) Receive(m any) error {
	return g.stream.Message(func() error { return g.StreamingHandlerConn.Receive(m) })
}

func (g *guarded) Send(m any) error {
	g.answer = m
	return nil
}

func enter(ctx context.Context, d *door.Door, h http.Header) (*door.Visit, error) {
	t, err := d.Token(ctx, fence.ToWrite, h.Values(rpcdoor.Metadata))
	if err != nil {
		return nil, err
	}
	return d.Enter(ctx, t)
}

func refusal(d *door.Door, err error) error {
	code, text, info := rpcdoor.Describe(d, err)
	out := connect.NewError(connect.Code(code), errors.New(text))
	out.Meta().Set("Fencing-Refused", d.Answer(err).Kind) // as httpgate does, for middleware such as idempotency.Once
	detail, err := connect.NewErrorDetail(info)
	if err != nil {
		return errors.Join(out, err)
	}
	out.AddDetail(detail)
	return out
}

// SetToken has a call carry t. Its argument is what Request.Header or the
// RequestHeader of a stream returns. The error wraps [fence.ErrMalformed] if t is
// no token.
func SetToken(h http.Header, t fence.Token) error {
	if err := t.Validate(); err != nil {
		return err
	}
	h.Set(rpcdoor.Metadata, t.String())
	return nil
}

// Refusal returns the typed error that the error of a call stands for if a gate
// refused the call: a [*fence.StaleError], for example. It is nil for any other
// error.
func Refusal(err error) error {
	var answer *connect.Error
	if !errors.As(err, &answer) {
		return nil
	}
	for _, d := range answer.Details() {
		value, err := d.Value()
		if err != nil {
			continue // of a type that this program does not know
		}
		if refused := rpcdoor.Refusal(value); refused != nil {
			return refused
		}
	}
	return nil
}
