package grpcgate_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"holdfast/gate/door"
	"holdfast/gate/grpcgate"
	"holdfast/internal/testkit/testutil"
)

// A contextStream is a stream for a handler that neither sends nor receives.
type contextStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s contextStream) Context() context.Context { return s.ctx }

// Only the handler's error shows that a deadline of its own has interrupted a statement.
func TestStreamHandlersOwnDeadlineDelaysArming(t *testing.T) {
	const afterCancel = 20 * time.Second
	for _, c := range []struct {
		result error
		want   time.Duration
	}{
		{fmt.Errorf("update: %w", context.DeadlineExceeded), afterCancel},
		{fmt.Errorf("update: %w", context.Canceled), afterCancel},
		{status.Error(codes.DeadlineExceeded, ""), afterCancel},
		{status.Error(codes.Canceled, ""), afterCancel},
		{status.Error(codes.NotFound, ""), 0},
		{nil, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			config := door.Config{Lock: "invoices", Marks: door.MemoryMarks(), MaxRequest: afterCancel, Bound: time.Minute}
			d := testutil.Must(door.New(t.Context(), config))(t)
			testutil.Check(t, d.Arm(t.Context(), token(1)))
			ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("fencing-token", token(1).String()))
			intercept := grpcgate.Stream(func(string) *door.Door { return d })
			_ = intercept(nil, contextStream{ctx: ctx}, &grpc.StreamServerInfo{}, func(any, grpc.ServerStream) error { return c.result })

			began := time.Now()
			testutil.Check(t, d.Arm(t.Context(), token(2)))
			if took := time.Since(began); took != c.want {
				t.Errorf("after %v, arming took %v, want %v", c.result, took, c.want)
			}
		})
	}
}
