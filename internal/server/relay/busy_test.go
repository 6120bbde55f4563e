package relay

import (
	"context"
	"net"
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

// A client that hears nothing closes its link, even while a large first request is on its way.
func TestLeaderPingsBeforeItHasReadAnything(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		go newLink(t.Context(), 1).serve(far, nil)
		follower := newLink(t.Context(), 1)
		defer follower.close()
		follower.start(near)
		if id, _, err := follower.read(maxResponseBytes); id != pingID || err != nil {
			t.Errorf("the first frame is call %d: %v", id, err)
		}
	})
}
