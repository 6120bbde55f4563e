package cluster

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/virtual"
)

// A client that missed its deadline ended its session while the work might still run.
// The service took that for the holder's confirmation, and skipped the lock-delay.
func TestMissedDeadlineKeepsLockDelay(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		addr, ctx := startService(t).addr, t.Context()
		observer := newClient(t, addr, nil)
		// lose takes a lock and moves its client's clock past the deadline and the margin.
		lose := func(name string, ttl, delay time.Duration) *holdfast.Grant {
			var jump atomic.Int64
			began := time.Now()
			c := newClient(t, addr, &Options{TTL: ttl, Clock: func() time.Duration { return time.Since(began) + time.Duration(jump.Load()) }})
			g := must[*holdfast.Grant](t)(c.Acquire(ctx, name, AcquireOptions{LockDelay: delay}))
			if jump.Store(int64(ttl + ttl/10)); g.Err() == nil {
				t.Fatalf("%s is still held after its deadline", name)
			}
			return g
		}
		delayed, plain := lose("delayed", 5*time.Second, time.Hour), lose("plain", time.Hour, 0)
		// A session without a lock-delay is ended, long before it would expire.
		soon, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		next := must[*holdfast.Grant](t)(observer.Acquire(soon, "plain", AcquireOptions{}))
		testutil.Check(t, next.Release(ctx))
		<-time.After(5*time.Second + 300*time.Millisecond) // the other session expires
		if l := must[*Lock](t)(observer.Get(ctx, "delayed", GetOptions{})); l.ClosedCause != "lock-delay" {
			t.Errorf("no lock-delay after the TTL: %+v", l)
		}
		testutil.Check(t, delayed.Release(ctx))
		testutil.Check(t, plain.Release(ctx))
	})
}
