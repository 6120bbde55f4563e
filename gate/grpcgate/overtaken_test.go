package grpcgate_test

import (
	"errors"
	"io"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"holdfast/gate/door"
	"holdfast/gate/grpcgate"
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

// runSteps sends two messages and the end of the input to a handler that takes the steps.
// It returns the client's responses and final error.
func runSteps(t *testing.T, desc grpc.StreamDesc, steps []step) (responses int, err error) {
	d := newDoor(t, time.Minute)
	testutil.Check(t, d.Arm(t.Context(), token(1)))
	armed := make(chan error, 1)
	desc.StreamName = "Upload"
	desc.Handler = func(_ any, stream grpc.ServerStream) error {
		for _, s := range steps {
			switch s {
			case receive:
				_ = stream.RecvMsg(&wrapperspb.StringValue{})
			case receiveAll:
				for stream.RecvMsg(&wrapperspb.StringValue{}) == nil {
				}
			case respond:
				_ = stream.SendMsg(wrapperspb.String("done"))
			case overtake:
				go func() { armed <- d.Arm(t.Context(), token(2)) }()
				t.Cleanup(func() { <-armed })
				<-stream.Context().Done()
			case fail:
				return status.Error(codes.DataLoss, "the handler failed")
			}
		}
		return nil
	}
	server := grpc.NewServer(grpc.StreamInterceptor(grpcgate.Stream(func(string) *door.Door { return d })))
	conn := serve(t, server, func(s *grpc.Server) {
		s.RegisterService(&grpc.ServiceDesc{ServiceName: service, Streams: []grpc.StreamDesc{desc}}, nil)
	})
	// A client that expects many responses shows all that the server sends.
	ctx := metadata.AppendToOutgoingContext(t.Context(), "fencing-token", token(1).String())
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, upload)
	if err != nil {
		t.Fatal(err)
	}
	_ = stream.SendMsg(wrapperspb.String("first")) // RecvMsg reports any error
	if desc.ClientStreams {
		_ = stream.SendMsg(wrapperspb.String("second"))
	}
	_ = stream.CloseSend()
	for ; ; responses++ {
		if err := stream.RecvMsg(&wrapperspb.StringValue{}); errors.Is(err, io.EOF) {
			return responses, nil
		} else if err != nil {
			return responses, err
		}
	}
}

// An overtaken stream succeeds only if its handler has read all input, has given its single
// response, and returns nil. Otherwise the client would take part of the work for all of it.
func TestPartialAnswerIsRefused(t *testing.T) {
	clientStream := grpc.StreamDesc{ClientStreams: true}
	serverStream := grpc.StreamDesc{ServerStreams: true}
	bidi := grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	for name, c := range map[string]struct {
		desc      grpc.StreamDesc
		steps     []step
		responses int
		code      codes.Code
	}{
		"response after a failed receive":     {clientStream, []step{receive, overtake, receiveAll, respond}, 0, codes.Aborted},
		"response to part of the input":       {clientStream, []step{receive, overtake, respond}, 0, codes.Aborted},
		"response before the takeover":        {clientStream, []step{receive, respond, overtake}, 0, codes.Aborted},
		"end of the input not seen":           {clientStream, []step{receive, receive, overtake, receive, respond}, 0, codes.Aborted},
		"all input, no response":              {clientStream, []step{receiveAll, overtake}, 0, codes.Aborted},
		"all input, response and error":       {clientStream, []step{receiveAll, overtake, respond, fail}, 0, codes.Aborted},
		"all input and response":              {clientStream, []step{receiveAll, overtake, respond}, 1, codes.OK},
		"no takeover, early response":         {clientStream, []step{receive, respond}, 1, codes.OK},
		"no takeover, response and error":     {clientStream, []step{receiveAll, respond, fail}, 0, codes.DataLoss},
		"server stream, some responses":       {serverStream, []step{receiveAll, respond, overtake, respond}, 1, codes.Aborted},
		"server stream, no takeover":          {serverStream, []step{receiveAll, respond, respond}, 2, codes.OK},
		"bidirectional stream, some of them":  {bidi, []step{receiveAll, respond, overtake, respond}, 1, codes.Aborted},
		"bidirectional stream, no more sends": {bidi, []step{receiveAll, respond, overtake}, 1, codes.Aborted},
	} {
		t.Run(name, func(t *testing.T) {
			responses, err := runSteps(t, c.desc, c.steps)
			overtaken := errors.Is(grpcgate.Refusal(err), door.ErrOvertaken)
			if responses != c.responses || status.Code(err) != c.code || overtaken != (c.code == codes.Aborted) {
				t.Errorf("got %d responses and %v; want %d and %v", responses, err, c.responses, c.code)
			}
		})
	}
}
