package locker

import (
	"context"
	"fmt"
	"time"

	"holdfast/internal/client/waiting"
)

// A setback is why a call has given up a grant that its caller never saw. It becomes the call's
// error if no later grant does better.
type setback struct {
	grant       *Handle
	kind, cause error
	pause       time.Duration // that a gate's failure asks for
}

func (s *setback) event(kind waiting.Kind) waiting.Event {
	return waiting.Event{
		Kind: kind, At: time.Now(), Pause: s.pause,
		Grant: s.grant.token.Number, Refunded: s.grant.refunded == refunded,
	}
}

func (a *armer) armOrRelease(ctx context.Context, h *Handle, gates []Gate) error {
	armed := false
	defer func() {
		if !armed { // also when a gate panics
			h.releaseUnused(ctx)
		}
	}()
	a.beginArming(h)
	err := a.arm(ctx, h, gates)
	armed = err == nil
	return err
}

// pause leaves the lock to others. If ctx ends or the locker is closed meanwhile, the next
// request reports that.
func (a *armer) pause(ctx context.Context, d time.Duration) {
	a.givesBack = false
	select {
	case <-time.After(d):
	case <-ctx.Done():
	case <-a.c.closeDone:
	}
}

// explain returns the error of a call that ends with err, or else with its setback.
func (a *armer) explain(ctx context.Context, err error, blamesGate bool) error {
	s := a.setback
	switch {
	case !blamesGate:
		return err
	case ctx.Err() != nil:
		return s.grant.wrap(a.op, s.kind, fmt.Errorf("%w (%w)", contextError(ctx), s.cause))
	}
	return s.grant.wrap(a.op, s.kind, s.cause)
}

// explainRefusal is [armer.explain] for a call that any refusal ends.
func (a *armer) explainRefusal(ctx context.Context, err error) error {
	return a.explain(ctx, err, a.wait.BlamesGate(refusal(ctx, err)))
}
