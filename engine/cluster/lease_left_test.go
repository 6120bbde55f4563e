package cluster

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/internal/testkit/virtual"
	"holdfast/server/tlsfiles/tlstest"
)

// The usual pause of about a second could outlast the lease.
func TestRefusedConnectionIsRepeatedSoonerAtTheEndOfALease(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ca, network := tlstest.NewCA(t, "ours"), newDialRecorder(t)
		var tries atomic.Int32
		o := &Options{TTL: holdfast.DefaultTTL, TLS: showing(t, ca, ca, tlstest.Certificate{})}
		o.Dialer = func(ctx context.Context, kind, addr string) (net.Conn, error) {
			tries.Add(1)
			return network.dial(ctx, kind, addr)
		}
		client := newClient(t, serveTLS(t, ca, tlstest.Certificate{}, true), o)
		grant := must[*holdfast.Grant](t)(client.Locker().Acquire(t.Context(), "held", holdfast.UntilClose()))

		network.reset(0, holdfast.DefaultTTL)
		<-time.After(grant.Deadline() - 3*time.Second)
		// A long pause may have begun before the last quarter.
		tries.Store(0)
		for tries.Load() == 0 && grant.Err() == nil {
			<-time.After(10 * time.Millisecond)
		}
		tries.Store(0)
		<-time.After(800 * time.Millisecond)
		if n := tries.Load(); n < 4 {
			t.Errorf("got %d tries in 800 ms, want at least 4", n)
		}
		network.reset(0, 0)
	})
}
