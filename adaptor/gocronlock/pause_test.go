package gocronlock_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/adaptor/gocronlock"
	"holdfast/engine/memlock"
	"holdfast/internal/testkit/testutil"
)

// A standard child of the grant's context does not consult the clock, so it stayed live until a
// timer had run.
func TestTaskEndsAtItsFirstCheckAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service := memlock.New(nil)
		defer service.Close()
		var paused atomic.Int64
		start := time.Now()
		clock := func() time.Duration { return time.Since(start) + time.Duration(paused.Load()) }
		locker := testutil.Must(service.Locker(&holdfast.Options{Clock: clock}))(t)
		defer locker.Close(t.Context())
		jobs := gocronlock.Fenced(locker)
		task := jobs.Task("job", func(ctx context.Context, _ *holdfast.Grant) error {
			child, cancel := context.WithCancel(ctx)
			defer cancel()
			paused.Store(int64(time.Hour))
			if ctx.Err() == nil || child.Err() == nil {
				t.Error("the context or its child is live after a pause")
			}
			return nil
		})
		lock := testutil.Must(jobs.Lock(t.Context(), "job"))(t)
		defer lock.Unlock(t.Context())
		if err := task(t.Context()); !errors.Is(err, holdfast.ErrLost) {
			t.Errorf("the task returned %v", err)
		}
	})
}
