package locker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/fence"
	"holdfast/internal/base/arming"
	"holdfast/internal/base/arming/storeerr"
	"holdfast/internal/base/sleep"
	"holdfast/internal/client/waiting"
)

// Gate is holdfast.Gate.
type Gate interface {
	Arm(ctx context.Context, t fence.Token) error
}

// An armer arms the gates of one call, which may take several grants. It carries out the
// decisions of package arming.
type armer struct {
	c       *Client
	op      string
	wait    waiting.Wait
	rule    arming.Retry              // each gate starts with a copy
	retries map[gateKey]*arming.Retry // of the gates that have failed

	listener arming.Listener // of the lock whose gates are being armed

	grants    []*Handle // the present ones
	began     time.Time // when the arming of the present grants began
	givesBack bool      // the present grants are to be given back
	setback   *setback  // nil until a grant was given back
}

// A gateKey identifies a gate among those of a call.
type gateKey struct {
	lock  string
	index int
}

// newArmer returns the armer of a call. job says that the call must not give up at once, even
// without an explicit wait.
func (c *Client) newArmer(ctx context.Context, req *Request, job bool) armer {
	a := armer{c: c, op: req.Op(), wait: c.newWait(req, job)}
	if a.wait.Limit == waiting.Once {
		return a
	}
	deadline, hasDeadline := ctx.Deadline()
	a.rule = arming.Retry{Deadline: deadline, Candidate: req.Candidate}
	remote := arming.DefaultWait
	if req.wait != nil {
		a.rule.WaitUntil = req.wait.end()
	} else if hasDeadline {
		remote = arming.Forever // a deadline extends the wait only for an HTTP or gRPC gate
	}
	a.rule.Patience = arming.Patience{arming.Undrained: remote, arming.Unreachable: remote, arming.PoolFull: arming.DefaultPoolWait}
	if job {
		a.rule.Patience[arming.StoreDown] = c.cfg.TTL
		a.rule.Patience[arming.PoolFull] = max(c.cfg.TTL, arming.DefaultPoolWait)
	}
	return a
}

// beginArming is called when the call has all of its grants.
func (a *armer) beginArming(grants ...*Handle) {
	a.grants, a.began = grants, time.Now()
	for _, retry := range a.retries {
		retry.RestartDrain()
	}
}

// arm arms the gates of a grant in order. It is bounded by ctx and the grant, and fails if either
// has ended by then.
func (a *armer) arm(ctx context.Context, h *Handle, gates []Gate) error {
	if len(gates) == 0 {
		return h.checkUsable(ctx, a.op)
	}
	a.listener = arming.ListenerOf(ctx, h.lock)
	if a.listener.Begin != nil {
		a.listener.Begin(a.c.newProbe(h.token, gates))
	}
	armCtx, cancel := context.WithCancelCause(h.context())
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(contextError(ctx)) })()
	for i, g := range gates {
		if err := a.armGate(armCtx, h, g, i); err != nil {
			return err
		}
	}
	return h.checkUsable(ctx, a.op)
}

// armGate repeats its attempts for as long as the lock is to be kept.
func (a *armer) armGate(ctx context.Context, h *Handle, g Gate, index int) error {
	key := gateKey{h.lock, index}
	retry := a.retries[key]
	if retry == nil {
		retry = new(a.rule)
	}
	attempt, err := a.attempt(ctx, h, g, retry)
	for err != nil {
		if a.retries == nil {
			a.retries = make(map[gateKey]*arming.Retry)
		}
		a.retries[key] = retry
		kind, cause := kindOfGateError(attempt.Obstacle, err), &ArmError{Gate: g, Index: index, Err: err}
		action, pause := retry.Next(attempt)
		retried := action != arming.Fail
		if a.listener.Outage != nil && ctx.Err() == nil && isOutage(attempt.Obstacle, err, retried) {
			a.listener.Outage(h.wrap(a.op, kind, cause), retried)
		}
		if !retried || ctx.Err() != nil {
			return h.wrap(a.op, kind, cause)
		}
		if action == arming.GiveBack && a.refund(ctx, h) != cannotRefund {
			a.givesBack = true
			a.setback = &setback{grant: h, kind: kind, cause: cause, pause: pause}
			return h.wrap(a.op, kind, cause)
		}
		previous := err
		if sleep.For(ctx, min(pause, arming.MaxPause)) {
			a.began = time.Now() // the lock is kept for another reason than a full pool
			attempt, err = a.attempt(ctx, h, g, retry)
		}
		if err != nil && ctx.Err() != nil {
			// An interrupted attempt does not say what was in the way.
			return h.wrap(a.op, kind, &ArmError{Gate: g, Index: index, Err: fmt.Errorf("%w (%w)", context.Cause(ctx), previous)})
		}
	}
	return nil
}

// attempt calls the gate once, and lets it wait for its pool as long as retry allows.
func (a *armer) attempt(ctx context.Context, h *Handle, g Gate, retry *arming.Retry) (arming.Attempt, error) {
	began := time.Now()
	ctx = arming.WithPoolWait(ctx, retry.PoolWait(began, began.Sub(a.began), a.c.cfg.TTL-a.c.cfg.Margin))
	obstacle, err := a.c.callGate(ctx, g, h.token)
	if err == nil {
		return arming.Attempt{}, nil
	}
	return arming.Attempt{Obstacle: obstacle, Began: began, Ended: time.Now(), Contended: slices.ContainsFunc(a.grants, isWanted)}, err
}

// callGate calls a gate's Arm for at most the length of a lease, and classifies its error.
func (c *Client) callGate(ctx context.Context, g Gate, token fence.Token) (arming.Obstacle, error) {
	lease := c.cfg.TTL - c.cfg.Margin
	tooLong := fmt.Errorf("%w: arming took longer than the lease of %v", context.DeadlineExceeded, lease)
	ctx, cancel := context.WithTimeoutCause(ctx, lease, tooLong)
	defer cancel()
	ctx, reported := arming.Observe(ctx)
	err := armOne(ctx, g, token)
	if err == nil {
		return arming.None, nil
	}
	obstacle := classify(reported(), err)
	if ctx.Err() != nil {
		err = fmt.Errorf("%w (%w)", context.Cause(ctx), err)
		if obstacle == arming.None && fence.KindOf(err) == fence.KindNone {
			obstacle = arming.Silent
		}
	}
	return obstacle, err
}

// isWanted reports whether others are known to use the lock of h.
func isWanted(h *Handle) bool { return h.wasQueued || len(h.Contended()) > 0 }

// classify completes the report of a gate with what its error shows. An application's own gate
// reports nothing.
func classify(reported arming.Obstacle, err error) arming.Obstacle {
	vague := reported == arming.None || reported == arming.Silent || reported == arming.Limited
	switch {
	case vague && fence.KindOf(err) == fence.KindNone && storeerr.IsOutage(err):
		return arming.StoreDown
	case reported == arming.None && errors.Is(err, fence.ErrUndrained):
		return arming.StoreUndrained
	}
	return reported
}

func kindOfGateError(obstacle arming.Obstacle, err error) error {
	if _, stale := errors.AsType[*fence.StaleError](err); stale {
		return ErrSuperseded
	}
	if obstacle == arming.StoreDown || obstacle == arming.PoolFull {
		return ErrUnavailable
	}
	return nil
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
		if cause := arming.Explanation(ctx); cause != nil {
			return cause
		}
		return errors.New("the gate did not answer in time")
	}
}
