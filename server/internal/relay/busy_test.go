package relay

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Closing a link leaves its writes with unknown outcomes, so each response must restart the
// time that calls may wait.
func TestBusyLinkStaysOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := connect(t, new(atomic.Uint64), func(_ context.Context, _ Request, reply func(Response)) {
			time.AfterFunc(checkEvery*3/2, func() { reply(Response{}) })
		})
		for began := time.Now(); time.Since(began) < 3*silenceTimeout; {
			if err := client.Call(t.Context(), 1, Request{Kind: Renew}).Err; err != nil {
				t.Fatalf("after %v: %v", time.Since(began), err)
			}
		}
	})
}
