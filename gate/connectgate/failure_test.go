package connectgate_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"holdfast/fence"
	"holdfast/gate/connectgate"
	"holdfast/gate/door"
	"holdfast/internal/testkit/testutil"
)

// A driver's timeout abandoned a statement, and its error was not a deadline's.
func TestSlowFailureCountsAsCancelled(t *testing.T) {
	panics := errors.New("a panic")
	for result, counts := range map[error]bool{
		errors.New("invalid connection"): true, panics: true, nil: false,
		connect.NewError(connect.CodeInternal, nil): true, connect.NewError(connect.CodeUnavailable, nil): true,
		connect.NewError(connect.CodeNotFound, nil): false,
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
				request := connect.NewRequest(&empty{})
				testutil.Check(t, connectgate.SetToken(request.Header(), token(1)))
				handler := func(context.Context, connect.AnyRequest) (connect.AnyResponse, error) { return nil, work() }
				_, _ = connectgate.New(func(string) *door.Door { return d }).WrapUnary(handler)(t.Context(), request)
			}()
			if err := d.Arm(t.Context(), token(2)); errors.Is(err, fence.ErrUndrained) != counts {
				t.Errorf("after %v, Arm got %v", result, err)
			}
		})
	}
}
