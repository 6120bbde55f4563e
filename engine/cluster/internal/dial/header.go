package dial

import (
	"context"
	"net/http"

	"connectrpc.com/connect"
)

// setHeader is an interceptor that edits the header of every call.
type setHeader func(http.Header)

// WrapUnary implements [connect.Interceptor].
func (set setHeader) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		set(req.Header())
		return next(ctx, req)
	}
}

// WrapStreamingClient implements [connect.Interceptor].
func (set setHeader) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return func(ctx context.Context, spec connect.Spec) connect.StreamingClientConn {
		c := next(ctx, spec)
		set(c.RequestHeader())
		return c
	}
}

// WrapStreamingHandler implements [connect.Interceptor]. A client has no handler.
func (setHeader) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}
