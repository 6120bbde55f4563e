package connectgate_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"connectrpc.com/connect"

	"holdfast/fence"
	"holdfast/gate/connectgate"
	"holdfast/gate/door"
	"holdfast/internal/testkit/testutil"
)

func TestCancelledCallStillCounts(t *testing.T) {
	for _, by := range []string{"nobody", "client", "handler"} {
		d := testutil.Must(door.New(t.Context(), door.Config{Lock: "invoices", Marks: door.MemoryMarks(), MaxRequest: time.Hour, Bound: time.Millisecond}))(t)
		testutil.Check(t, d.Arm(t.Context(), token(1)))
		ctx, cancel := context.WithCancel(t.Context())
		call := connectgate.New(func(string) *door.Door { return d }).WrapUnary(func(context.Context, connect.AnyRequest) (connect.AnyResponse, error) {
			switch by {
			case "client":
				cancel()
			case "handler":
				return nil, context.DeadlineExceeded
			}
			return connect.NewResponse(&empty{}), nil
		})
		request := connect.NewRequest(&empty{})
		testutil.Check(t, connectgate.SetToken(request.Header(), token(1)))
		_, _ = call(ctx, request)
		cancel()
		if err := d.Arm(t.Context(), token(2)); errors.Is(err, fence.ErrUndrained) != (by != "nobody") {
			t.Errorf("cancelled by %s: Arm got %v", by, err)
		}
	}
}
