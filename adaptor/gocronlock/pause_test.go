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
	for name, isLive := range map[string]func(context.Context) bool{
		"Err": func(ctx context.Context) bool { return ctx.Err() == nil },
		"Done": func(ctx context.Context) bool {
			select {
			case <-ctx.Done():
				return false
			default:
				return true
			}
		},
	} {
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
				if isLive(ctx) || child.Err() == nil {
					t.Errorf("%s found the context or its child live after a pause", name)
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
}
