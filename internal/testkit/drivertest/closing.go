package drivertest

import (
	"context"
	"errors"
	"time"

	"holdfast"
)

// closeUnderWorkCase: the engine goes on renewing the lock of a function that outlasts Close, and frees
// another at its release. The function closes its own locker, so that no grace has to pass.
func (s *stage) closeUnderWorkCase() {
	o := s.options(s.lock + ".closing")
	o.TTL, o.CallTimeout, o.KeepaliveInterval = time.Minute, 5*time.Second, s.interval()
	closing := s.client("closing", o)
	other := s.client("other", s.options(s.lock+".other"))
	handle := s.take(closing, s.lock+".plain")

	err := closing.locker.Run(s.ctx, s.lock, func(ctx context.Context, _ *holdfast.Hold) error {
		if err := closing.close(ctx); err != nil && !s.late(err) {
			s.Errorf("close: %v", err)
		}
		s.confirmed(handle.Release(s.ctx), handle)
		plain := s.take(other, s.lock+".plain")
		s.confirmed(plain.Release(s.ctx), plain)
		renewals := closing.pulses.Load()
		s.eventually(patience, "renewals after Close", func() bool { return closing.pulses.Load() >= renewals+3 })
		if h, err := other.locker.TryAcquire(s.ctx, s.lock); err == nil {
			s.Error("another client got the lock beside the function")
			s.confirmed(h.Release(s.ctx), h)
		}
		return nil
	})
	if lost, ok := errors.AsType[*holdfast.Lost](err); !ok || lost.Cause != holdfast.CauseClosed {
		s.Errorf("the call returned %v, want a loss by Close", err)
	}
	next := s.take(other, s.lock)
	s.confirmed(next.Release(s.ctx), next)
}
