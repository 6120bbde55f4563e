package grpcgate_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/gate/grpcgate"
	"holdfast/internal/testkit/testutil"
)

// A driver's timeout abandoned a statement, and its error was not a deadline's.
func TestSlowFailureCountsAsCancelled(t *testing.T) {
	panics := errors.New("a panic")
	for result, counts := range map[error]bool{
		errors.New("invalid connection"): true, panics: true, nil: false,
		status.Error(codes.Internal, ""): true, status.Error(codes.Unavailable, ""): true, status.Error(codes.NotFound, ""): false,
	} {
		synctest.Test(t, func(t *testing.T) {
			config := door.Config{Lock: "invoices", Marks: door.MemoryMarks(), MaxRequest: time.Hour}
			d := testutil.Must(door.New(t.Context(), config))(t)
			testutil.Check(t, d.Arm(t.Context(), token(1)))
			work := func() error {
				<-time.After(101 * time.Millisecond)
				if result == panics {
					panic(result)
				}
				return result
			}
			func() {
				defer func() { _ = recover() }()
				ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("fencing-token", token(1).String()))
				intercept := grpcgate.Unary(func(string) *door.Door { return d })
				_, _ = intercept(ctx, nil, &grpc.UnaryServerInfo{}, func(context.Context, any) (any, error) { return nil, work() })
			}()
			if err := d.Arm(t.Context(), token(2)); errors.Is(err, fence.ErrUndrained) != counts {
				t.Errorf("after %v, Arm got %v", result, err)
			}
		})
	}
}
