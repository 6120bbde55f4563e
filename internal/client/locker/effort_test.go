package locker_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/fence"
)

// A job without a wait failed, and nobody ran it, if its lease ended while it was arming.
func TestOnlyAJobAsksAgainWithoutAWait(t *testing.T) {
	for name, want := range map[string]error{"with a key": nil, "plain": holdfast.ErrSessionLost} {
		bubble(t, func(b *fixture) {
			var slept atomic.Int64
			o := b.options()
			o.Clock = func() time.Duration { return b.clock() + time.Duration(slept.Load()) }
			l, err := b.service.Locker(o)
			if err != nil {
				b.Fatal(err)
			}
			defer l.Close(context.Background())
			suspends := armFunc(func(context.Context, fence.Token) error {
				slept.Store(int64(2 * ttl))
				return nil
			})
			if err := waitingCalls[name](b.ctx, l, holdfast.Arm(suspends)); !errors.Is(err, want) {
				b.Errorf("%s: got %v, want %v", name, err, want)
			}
		})
	}
}
