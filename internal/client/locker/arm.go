package locker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/fence"
	"holdfast/internal/arming"
	"holdfast/internal/sleep"
)

// Gate is holdfast.Gate.
type Gate interface {
	Arm(ctx context.Context, t fence.Token) error
}

// gateRetry returns the rule for retrying one remote gate, or nil if the call does not wait.
func (r *Request) gateRetry(ctx context.Context) *arming.Retry {
	switch {
	case r.Try || r.wait != nil && r.wait.limit == 0:
		return nil
	case r.wait != nil:
		return &arming.Retry{WaitUntil: r.wait.end()}
	}
	deadline, _ := ctx.Deadline()
	return &arming.Retry{WaitUntil: deadline}
}

// arm arms the gates in order. It is bounded by ctx and the grant. kind is the sentinel of the
// error, if it has one.
func (h *Handle) arm(ctx context.Context, req *Request) (kind, _ error) {
	armCtx, cancel := context.WithCancelCause(h.context())
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(contextError(ctx)) })()
	a := armer{token: h.token, lease: h.s.c.cfg.TTL - h.s.c.cfg.Margin, since: time.Now()}
	for i, g := range req.Gates {
		if obstacle, err := a.arm(armCtx, g, req.gateRetry(ctx)); err != nil {
			return kindOfGateError(obstacle, err), h.s.c.cfg.Errors.GateFailed(g, i, err)
		}
	}
	return nil, nil
}

func kindOfGateError(obstacle arming.Obstacle, err error) error {
	if _, stale := errors.AsType[*fence.StaleError](err); stale {
		return ErrSuperseded
	}
	unexplained := obstacle == arming.None && fence.KindOf(err) == fence.KindNone
	if obstacle == arming.StoreDown || unexplained && arming.IsStoreOutage(err) {
		return ErrUnavailable
	}
	return nil
}

// An armer arms the gates of one grant. Together they get the length of a lease, which
// starts again when a remote gate is retried.
type armer struct {
	token fence.Token
	lease time.Duration
	since time.Time
}

func (a *armer) arm(ctx context.Context, g Gate, retry *arming.Retry) (arming.Obstacle, error) {
	began := time.Now()
	obstacle, err := a.attempt(ctx, g)
	for err != nil && ctx.Err() == nil && retry != nil && retry.Allows(obstacle, began, time.Now()) {
		previousObstacle, previous := obstacle, err
		if sleep.For(ctx, arming.Pause) {
			began = time.Now()
			a.since = began
			obstacle, err = a.attempt(ctx, g)
		}
		if err != nil && ctx.Err() != nil {
			// An interrupted attempt does not say what was in the way.
			return previousObstacle, fmt.Errorf("%w (%w)", context.Cause(ctx), previous)
		}
		a.since = time.Now()
	}
	return obstacle, err
}

func (a *armer) attempt(ctx context.Context, g Gate) (arming.Obstacle, error) {
	tooLong := fmt.Errorf("%w: arming took longer than the lease of %v", context.DeadlineExceeded, a.lease)
	ctx, cancel := context.WithDeadlineCause(ctx, a.since.Add(a.lease), tooLong)
	defer cancel()
	ctx, obstacle := arming.Observe(ctx)
	err := armOne(ctx, g, a.token)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w (%w)", context.Cause(ctx), err)
	}
	return obstacle(), err
}

// armOne returns when ctx ends, even if the gate does not. A gate that finishes later
// raises its mark to the token of an ended grant, which is harmless.
func armOne(ctx context.Context, g Gate, t fence.Token) error {
	type result struct {
		err      error
		panicked any
	}
	done := make(chan result, 1)
	go func() {
		r := result{err: errors.New("the gate's goroutine exited without returning")}
		defer func() {
			r.panicked = recover()
			done <- r
		}()
		r.err = g.Arm(ctx, t)
	}()
	select {
	case r := <-done:
		if r.panicked != nil {
			panic(r.panicked) // in the caller's goroutine, where it can be recovered
		}
		return r.err
	case <-ctx.Done():
		return errors.New("the gate did not answer in time")
	}
}
