package cluster

import (
	"context"
	"testing"

	"connectrpc.com/connect"

	"holdfast/driver"
	"holdfast/wire"
	"holdfast/wire/holdfastv1"
	"holdfast/wire/holdfastv1/holdfastv1connect"
)

// A refusal of the second attempt says nothing about the first.
func TestUnknownOutcomeOutlastsALaterRefusal(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	attempts := 0
	call := func(holdfastv1connect.LockServiceClient, context.Context, *connect.Request[holdfastv1.PutRequest]) (*connect.Response[holdfastv1.PutResponse], error) {
		e := &driver.Error{Kind: driver.Unavailable, Outcome: driver.Unknown, Msg: "no leader"}
		if attempts++; attempts == 2 {
			e.Outcome = driver.No
			cancel()
		}
		return nil, wire.Error(e)
	}
	_, maybe, e := unary(ctx, line(t, newFake(t).addr), always, call, &holdfastv1.PutRequest{})
	if attempts != 2 || !maybe || e.Outcome != driver.Unknown {
		t.Errorf("after %d attempts: %v with outcome %v; may have taken effect: %t", attempts, e, e.Outcome, maybe)
	}
}
