package locker_test

import (
	"context"
	"testing"
	"time"

	"holdfast"
	"holdfast/internal/client/locker"
	"holdfast/internal/driver"
)

func TestAnotherLimitIsAwaitedInMemory(t *testing.T) {
	bubble(t, func(b *fixture) {
		old := b.acquire(b.host(), "pool", locker.WithTerms(driver.Terms{Limit: 3}))
		time.AfterFunc(time.Second, func() { _ = old.Release(context.Background()) })
		var reported []uint32
		report := locker.OnOtherLimit(func(limitInUse uint32) { reported = append(reported, limitInUse) })
		began := time.Now()
		newLimit := locker.WithTerms(driver.Terms{Limit: 5})
		g := b.acquire(b.host(), "pool", newLimit, holdfast.WaitAtMost(time.Minute), report)
		if took := time.Since(began); took < time.Second || len(reported) != 1 || reported[0] != 3 {
			t.Errorf("granted after %v, with the reports %v", took, reported)
		}
		if err := g.Release(b.ctx); err != nil {
			t.Error(err)
		}
	})
}
