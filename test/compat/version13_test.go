//go:build integration

package compat

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/state/core"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
)

// A request with another limit is refused until the last member is upgraded, so that none halts on
// its command. Afterwards it queues behind a waiter that the older members have stored.
func TestAnotherLimitDuringAnUpgrade(t *testing.T) {
	ctx, current := t.Context(), testbin.Holdfast(t)
	members := startMembers(t, withPermits.binary(t), false)
	options := &cluster.Options{TTL: 10 * time.Minute, OpenTimeout: time.Minute, Logger: quiet}
	c := must(cluster.Dial(ctx, members.Endpoints(), options))(t)
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	acquire := func(limit uint32, opts ...holdfast.AcquireOption) (*holdfast.Grant, error) {
		opts = append(opts, holdfast.WaitAtMost(10*time.Minute))
		return c.Acquire(ctx, "pool", cluster.AcquireOptions{Limit: limit}, opts...)
	}
	enqueue := func(limit uint32) <-chan *holdfast.Grant {
		queued, granted := make(chan struct{}, 1), make(chan *holdfast.Grant, 1)
		go func() {
			g, _ := acquire(limit, holdfast.Queued(queued))
			granted <- g
		}()
		select {
		case <-queued:
		case <-granted:
			t.Fatalf("the request with limit %d has not queued", limit)
		}
		return granted
	}
	first, second := must(acquire(2))(t), must(acquire(2))(t)
	third := enqueue(2)

	for _, m := range members.Nodes {
		if _, err := acquire(5); !errors.Is(err, holdfast.ErrLimit) {
			t.Fatalf("before %s is upgraded: %v", m.Name, err)
		}
		check(t, m.StopWith(syscall.SIGTERM))
		m.Command[0] = current
		check(t, m.Start())
		check(t, m.Await("a leadership transfer", func() bool {
			_, err := c.TransferLeadership(ctx, m.Name, 0, "test")
			return err == nil
		}))
	}
	testwait.Until(t, "cluster version 13", func() bool {
		status, err := c.ClusterStatus(ctx, cluster.ClusterStatusOptions{})
		return err == nil && status.ClusterVersion >= core.LimitsVersion
	})
	fourth := enqueue(5)
	run(t, nil, current, "cluster", "status", "--hash", "--server", members.Endpoints())

	check(t, first.Release(ctx))
	check(t, second.Release(ctx))
	if l := must(c.Get(ctx, "pool", cluster.GetOptions{}))(t); l.Limit != 2 || l.Waiters != 1 {
		t.Fatalf("limit %d with %d waiters, want the old limit with one", l.Limit, l.Waiters)
	}
	check(t, (<-third).Release(ctx))
	last := <-fourth
	if l := must(c.Get(ctx, "pool", cluster.GetOptions{}))(t); l.Limit != 5 {
		t.Errorf("limit %d, want the new one", l.Limit)
	}
	check(t, last.Release(ctx))
}
