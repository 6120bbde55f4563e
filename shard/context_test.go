//go:build integration

package shard_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/virtual"
)

// A standard child of the grant's context does not consult the clock, so it stayed live until a
// timer had run.
func TestShardEndsAtItsFirstCheckAfterAPause(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const ttl, pauses = 2 * time.Second, 200
		f := newFixture(t, 1)
		var paused atomic.Int64
		awake := virtual.Clock(t)
		clock := func() time.Duration { return awake() + time.Duration(paused.Load()) }
		client := testutil.Must(cluster.Dial(t.Context(), f.addr, &cluster.Options{TTL: ttl, Dialer: virtual.NetDialer(t), Clock: clock}))(t)
		t.Cleanup(func() { _ = lockertest.Close(client) })
		pause := make(chan struct{})
		ended := make(chan bool)
		f.start(testWorker{name: "a", client: client, work: func(ctx context.Context, _ int, _ *holdfast.Grant) error {
			child, cancel := context.WithTimeout(ctx, time.Hour)
			defer cancel()
			select {
			case <-pause:
				paused.Add(int64(2 * ttl))
				ended <- ctx.Err() != nil && errors.Is(context.Cause(child), holdfast.ErrLost)
			case <-ctx.Done():
			}
			return nil
		}})
		live := 0
		for range pauses {
			pause <- struct{}{}
			if !receive(t, ended) {
				live++
			}
		}
		if live > 0 {
			t.Errorf("%d of %d shards found their context live", live, pauses)
		}
	})
}
