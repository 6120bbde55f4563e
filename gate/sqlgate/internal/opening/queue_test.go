package opening

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueueWaitsOnlyWhileOpensSucceed(t *testing.T) {
	for _, c := range []struct {
		result      error
		least, most time.Duration
	}{{nil, 50 * time.Second, 50 * time.Second}, {context.DeadlineExceeded, time.Second, 3 * time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			var all sync.WaitGroup
			for range 50 {
				all.Go(func() {
					err := Do(t.Context(), "pool", time.Second, func() error { <-time.After(time.Second); return c.result })
					if !errors.Is(err, c.result) {
						t.Errorf("got %v, want %v", err, c.result)
					}
				})
			}
			all.Wait()
			if took := time.Since(began); took < c.least || took > c.most || len(queues) != 0 {
				t.Errorf("opens that return %v took %v and left %d queues", c.result, took, len(queues))
			}
		})
	}
}

func TestQueueOutlastsASlowOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all sync.WaitGroup
		for range 2 {
			all.Go(func() {
				if err := Do(t.Context(), "pool", time.Second, func() error { <-time.After(Allowance); return nil }); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	})
}
