package connectgate_test

import (
	"context"
	"errors"
	"net/http/httptest"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"holdfast/gate/connectgate"
	"holdfast/gate/door"
	"holdfast/internal/testkit/testutil"
)

// A step is one action of a stream's handler. The handler ignores its errors.
type step int

const (
	receive    step = iota
	receiveAll      // until a receive fails
	respond
	overtake // a newer holder begins to arm
	fail     // return an error instead of nil
)

// A script takes its steps in place of the handler. It is an interceptor behind the gate,
// because a generated handler cannot return nil without a response, or an error after one.
type script struct {
	connect.Interceptor
	steps []step
	arm   func()
}

func (s script) WrapStreamingHandler(connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		for _, step := range s.steps {
			switch step {
			case receive:
				_ = conn.Receive(&text{})
			case receiveAll:
				for conn.Receive(&text{}) == nil {
				}
			case respond:
				_ = conn.Send(&empty{})
			case overtake:
				s.arm()
				<-ctx.Done()
			case fail:
				return connect.NewError(connect.CodeDataLoss, errors.New("the handler failed"))
			}
		}
		return nil
	}
}

// runSteps sends two messages and the end of the input to a handler that takes the steps.
func runSteps(t *testing.T, steps []step, http1 bool, options ...connect.ClientOption) error {
	d, err := door.New(t.Context(), door.Config{Lock: "invoices", Marks: door.MemoryMarks(), Bound: time.Minute, Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	testutil.Check(t, d.Arm(t.Context(), token(1)))
	handler := script{steps: steps, arm: func() {
		armed := make(chan error, 1)
		go func() { armed <- d.Arm(t.Context(), token(2)) }()
		t.Cleanup(func() { <-armed })
	}}
	gate := connectgate.New(func(string) *door.Door { return d })
	server := httptest.NewUnstartedServer(connect.NewClientStreamHandler(upload, (&shop{}).upload, connect.WithInterceptors(gate, handler)))
	server.Config.Protocols = protocols(true, true)
	server.Start()
	t.Cleanup(server.Close)
	stream := connect.NewClient[text, empty](httpClient(t, http1), server.URL+upload, options...).CallClientStream(t.Context())
	if err := connectgate.SetToken(stream.RequestHeader(), token(1)); err != nil {
		t.Fatal(err)
	}
	_ = stream.Send(wrapperspb.String("first")) // CloseAndReceive reports any error
	_ = stream.Send(wrapperspb.String("second"))
	_, err = stream.CloseAndReceive()
	return err
}

// An overtaken stream succeeds only if its handler has read all input, has given its
// response, and returns nil. Otherwise the client must learn that it was cut short.
func TestStreamCutShortIsReported(t *testing.T) {
	const ok connect.Code = 0
	for name, c := range map[string]struct {
		steps []step
		code  connect.Code
	}{
		"response after a failed receive": {[]step{receive, overtake, receiveAll, respond}, connect.CodeAborted},
		"response to part of the input":   {[]step{receive, overtake, respond}, connect.CodeAborted},
		"response before the takeover":    {[]step{receive, respond, overtake}, connect.CodeAborted},
		"end of the input not seen":       {[]step{receive, receive, overtake, receive, respond}, connect.CodeAborted},
		"part of the input, other error":  {[]step{receive, overtake, fail}, connect.CodeAborted},
		"all input, no response":          {[]step{receiveAll, overtake}, connect.CodeAborted},
		"all input, response and error":   {[]step{receiveAll, overtake, respond, fail}, connect.CodeAborted},
		"all input and response":          {[]step{receiveAll, overtake, respond}, ok},
		"no takeover, early response":     {[]step{receive, respond}, ok},
		"no takeover, response and error": {[]step{receiveAll, respond, fail}, connect.CodeDataLoss},
	} {
		t.Run(name, func(t *testing.T) {
			for protocol, err := range map[string]error{
				"Connect":  runSteps(t, c.steps, true),
				"gRPC":     runSteps(t, c.steps, false, connect.WithGRPC()),
				"gRPC-Web": runSteps(t, c.steps, false, connect.WithGRPCWeb()),
			} {
				code := ok
				if err != nil {
					code = connect.CodeOf(err)
				}
				if overtaken := errors.Is(connectgate.Refusal(err), door.ErrOvertaken); code != c.code || overtaken != (c.code == connect.CodeAborted) {
					t.Errorf("%s: got %v; want %v", protocol, err, c.code)
				}
			}
		})
	}
}
