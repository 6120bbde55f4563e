//go:build integration

package shard

import (
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/server"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/virtual"
)

// changeLock queues for a lock and holds it for a while, revokes its holder, or replaces its value.
// The calls may fail, because they disturb each other.
func changeLock(ctx context.Context, c *cluster.Client, name string, limit uint32, r *rand.Rand) {
	value := fmt.Append(nil, r.Int())
	switch r.IntN(5) {
	case 0:
		if lock, err := c.Get(ctx, name, cluster.GetOptions{}); err == nil && len(lock.Holders) > 0 {
			_, _ = c.Revoke(ctx, name, lock.Holders[0].Grant, cluster.RevokeOptions{By: "test"})
		}
	case 1:
		_, _ = c.Put(ctx, name, value, cluster.PutOptions{})
	default:
		wait, cancel := context.WithTimeout(ctx, time.Duration(1+r.IntN(3))*time.Second)
		defer cancel()
		if grant, err := c.Acquire(wait, name, cluster.AcquireOptions{Limit: limit, Value: value}, holdfast.UntilClose()); err == nil {
			<-time.After(time.Duration(1+r.IntN(3)) * time.Second)
			_ = grant.Release(ctx)
		}
	}
}

// Whenever a mirror was loaded, all events since the start of the watch must bring it up to date.
func TestMirrorAgreesWithAListing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		addr := servertest.Start(t, server.Config{Dir: testutil.MemoryDir(t)}).Addr()
		dial := func() *cluster.Client {
			c := testutil.Must(cluster.Dial(t.Context(), addr, &cluster.Options{Dialer: virtual.NetDialer(t), Clock: virtual.Clock(t)}))(t)
			t.Cleanup(func() { _ = lockertest.Close(c) })
			return c
		}
		o := newObserver(testutil.Must(New(dial(), "g", 2, nil))(t))
		var background sync.WaitGroup
		defer background.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		background.Go(func() { o.watch(ctx) })
		<-o.stale
		o.takeEvents()

		for seed := range uint64(9) {
			c, r := dial(), rand.New(rand.NewPCG(seed, 0))
			name, limit := Lock("g", 2, int(seed%2)), uint32(0)
			if seed >= 5 {
				name, limit = membersLock("g"), 2
			}
			background.Go(func() {
				for ctx.Err() == nil {
					changeLock(ctx, c, name, limit, r)
					<-time.After(time.Second)
				}
			})
		}

		var mirrors []*mirror
		var all []cluster.Event
		<-time.After(time.Second / 2) // the locks change at whole seconds
		for range 30 {
			events := o.takeEvents()
			all = append(all, events...)
			for _, m := range mirrors {
				m.apply(events)
			}
			late := testutil.Must(o.load(ctx))(t)
			late.apply(all)
			mirrors = append(mirrors, late)
			want := o.newView(testutil.Must(o.load(ctx))(t), nil)
			for i, m := range mirrors {
				got := o.newView(m, nil)
				if !reflect.DeepEqual(got.assignment, want.assignment) || !reflect.DeepEqual(got.owners, want.owners) {
					t.Fatalf("mirror %d has %v and %v, want %v and %v", i, got.assignment, got.owners, want.assignment, want.owners)
				}
			}
			<-time.After(time.Second)
		}
		if len(all) < 50 {
			t.Errorf("only %d events", len(all))
		}
	})
}
