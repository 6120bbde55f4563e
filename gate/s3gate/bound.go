package s3gate

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

const (
	// progressStep is how many transferred bytes restart a bound.
	progressStep = 256 << 10
	// maxTransfers is how many transfers may restart one bound. It ends a call
	// that keeps losing against other writers.
	maxTransfers = 8
)

// A boundContext ends when the gate's bound passes without progress. Otherwise
// an object could grow too large for the next holder to arm.
type boundContext struct {
	context.Context
	restart   func()
	transfers atomic.Int32
}

type boundKey struct{}

func (g *Gate) withBound(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(g.bound, func() { cancel(context.DeadlineExceeded) })
	b := &boundContext{Context: ctx, restart: func() { timer.Reset(g.bound) }}
	return context.WithValue(b, boundKey{}, b), func() {
		timer.Stop()
		cancel(nil)
	}
}

// Err reports the end of the bound as a deadline, not as a cancellation.
func (b *boundContext) Err() error {
	err := b.Context.Err()
	if err != nil && errors.Is(context.Cause(b.Context), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}

// trackProgress returns the function to which one transfer reports its bytes.
func trackProgress(ctx context.Context) func(n int) {
	b, ok := ctx.Value(boundKey{}).(*boundContext)
	if !ok || b.transfers.Add(1) > maxTransfers {
		return func(int) {}
	}
	var total atomic.Int64
	return func(n int) {
		if now := total.Add(int64(n)); now/progressStep > (now-int64(n))/progressStep {
			b.restart()
		}
	}
}
