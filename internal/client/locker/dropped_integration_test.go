//go:build integration

package locker_test

import (
	"context"
	"runtime"
	"testing"
	"time"

	"holdfast"
	"holdfast/driver/drivertest"
	"holdfast/engine/memlock"
)

// TestCasebookC20_DroppedGrant: a grant to which nothing leads any more is as
// good as that of a dead holder. On real time, because the garbage collector
// does not know virtual time.
func TestCasebookC20_DroppedGrant(t *testing.T) {
	t.Parallel()
	service := memlock.New(nil)
	t.Cleanup(service.Close)
	var link drivertest.FencedLink
	func() {
		link = drivertest.NewFencedLink(service.Driver())
		l, err := holdfast.NewFencedLocker(link, &holdfast.Options{TTL: 5 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := l.Acquire(t.Context(), "dropped"); err != nil {
			t.Fatal(err)
		}
		kept, err := l.Acquire(t.Context(), "kept")
		if err != nil {
			t.Fatal(err)
		}
		ctx := kept.Context() // leads to the grant
		t.Cleanup(func() {
			if ctx.Err() != nil {
				t.Error("a grant whose context is in use was given up")
			}
			if err := l.Close(context.Background()); err != nil {
				t.Error(err)
			}
		})
	}()
	end := time.After(time.Minute)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for service.Lock("dropped").Holder != nil {
		runtime.GC()
		select {
		case <-tick.C:
		case <-end:
			t.Fatal("the dropped grant is still held")
		}
	}
	if service.Lock("kept").Holder == nil {
		t.Error("the other grant of the session is gone")
	}
}
