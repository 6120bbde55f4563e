package backend

import (
	"context"
	"errors"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
	"holdfast/internal/base/sleep"
	"holdfast/internal/client/locker"
	"holdfast/internal/driver"
)

const (
	// lastTryTimeout leaves time to open a session, and then for an answer.
	lastTryTimeout = 2 * holdfast.DefaultOpenTimeout
	// cancelPause spaces the attempts that wait for a cancellation to take effect.
	cancelPause = 100 * time.Millisecond
)

// An attempt asks for a lock once.
type attempt func(context.Context, Request) (Lock, error)

// tryLast asks for the lock without waiting, after a request that has waited.
func tryLast(ctx context.Context, ask attempt, r Request, limit time.Duration) (Lock, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	r.Try = true
	for {
		lock, err := ask(ctx, r)
		switch {
		case errors.Is(err, holdfast.ErrHeldByYou): // the request that waited is not canceled yet
			sleep.For(ctx, cancelPause)
		case errors.Is(err, holdfast.ErrBusy), locker.AwaitableLimit(r.Limit, err) != 0:
			return nil, &Timeout{Cause: err, Holder: describeHolder(err)}
		default:
			return lock, err
		}
	}
}

// describeHolder describes the holder that a refusal names.
func describeHolder(err error) string {
	e, ok := errors.AsType[*driver.Error](err)
	switch {
	case !ok:
		return exit.Message(err)
	case e.Holder == nil:
		return e.Error()
	}
	h := e.Holder
	return holderText(output.HolderText(h.Label, h.Host, "session "+h.Session), h.Held, h.GrantNumber, e.Waiters)
}
