package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/state/core"
	"holdfast/internal/state/nodeloop"
	"holdfast/internal/state/policy"
)

// AcquireRequest asks for a lock. Without Wait and Forever it does not queue.
type AcquireRequest struct {
	core.Acquire
	Wait    time.Duration
	Forever bool
	// HasOnceFor is set if the caller gave a key, even an empty one.
	HasOnceFor bool
}

// Command validates the request and returns its command.
func (r AcquireRequest) Command() (core.Acquire, error) {
	r.Try = r.Wait == 0 && !r.Forever
	occurrence := r.completeOccurrence()
	return r.Acquire, cmp.Or(
		checkLock(r.Lock), checkRequest(r.Request), checkDuration("wait_ms", r.Wait, maxWait), checkValue(r.Value),
		checkDuration("lock_delay_ms", r.LockDelay, core.MaxPeriod),
		checkDuration("once_per_ms", r.OncePer, core.MaxPeriod),
		checkDuration("max_hold_ms", r.MaxHold, core.MaxPeriod),
		require(!r.Forever || r.Wait == 0, "wait_forever and wait_ms are mutually exclusive"),
		require(r.Limit <= core.MaxPermits, "limit is %d: want at most %d permits", r.Limit, core.MaxPermits),
		require(!r.Shared || r.Limit <= 1, "shared and limit are mutually exclusive: a lock has either shared holders or permits"),
		occurrence, require(!r.RetryFailed || r.OncePer > 0 || r.OnceFor != "", "retry_failed needs once_per_ms or once_for"),
	)
}

// acquireCommand is [AcquireRequest.Command] at the cluster's version. During a rolling upgrade, a
// request with another limit is refused for that limit, as the members that are not upgraded refuse it.
func (s *Service) acquireCommand(r AcquireRequest) (core.Acquire, error) {
	r.AwaitsLimit = r.AwaitsLimit && s.node.Status().Version >= core.LimitsVersion
	return r.Command()
}

// Grant is the result of a successful acquire.
type Grant struct {
	Number      uint64
	Token       fence.Token
	MaxHoldLeft time.Duration // 0 without a maximum hold
	Ended       bool          // the request is a retry, and its grant has ended
	OnceFor     string
	// The remaining fields are as in [core.Result].
	Attempt, ForgottenEarly uint32
	Unconfirmed             bool
	// ConfirmOnStream says that [Stream.ConfirmRun] can confirm the grant, at any member.
	ConfirmOnStream bool
}

// Acquire waits for a lock. If the call is interrupted, the request keeps its place
// until the client retries, cancels or loses its session (C3).
func (c *Call) Acquire(ctx context.Context, r AcquireRequest, secret Secret) (Grant, error) {
	var timeout <-chan time.Time
	if r.Wait > 0 {
		timeout = time.After(r.Wait)
	}
	applied := c.s.node.Policy()
	cmd, err := c.s.acquireCommand(r)
	if err == nil {
		err = c.checkOwner(ctx, cmd.Session, secret, false)
	}
	if err == nil {
		err = c.admitRequest(ctx, cmd, onLock(policy.Lock, cmd.Lock))
	}
	if err != nil {
		return Grant{}, err
	}
	final := make(chan nodeloop.Answer, 1)
	endWait := c.s.node.SubmitTimed(cmd, func(a nodeloop.Answer) {
		if a.Final() {
			final <- a
		} else if applied.Policy == nil {
			go c.adoptWhileWaiting(ctx, applied, cmd.Session)
		}
	})
	c.s.metrics.waiting.Inc()
	defer c.s.metrics.waiting.Dec()
	for err == nil {
		select {
		case a := <-final:
			if errors.Is(a.Err, nodeloop.ErrWaitOver) {
				return Grant{}, c.notGranted(ctx, r)
			}
			return c.s.grant(a, cmd)
		case <-timeout:
			endWait()
		case <-ctx.Done():
			err = context.Cause(ctx)
		case <-c.s.stopping.Done():
			err = nodeloop.ErrStopped
		}
	}
	return Grant{}, &driver.Error{
		Kind: driver.Unavailable, Outcome: driver.Unknown, Lock: cmd.Lock, Err: err,
		Msg: fmt.Sprintf("the wait for lock %q was interrupted (%v); the request keeps its place: resend it with the same lane and n, or cancel it", cmd.Lock, err),
	}
}

// grant interprets the final answer to an acquire.
func (s *Service) grant(a nodeloop.Answer, cmd core.Acquire) (Grant, error) {
	if err := cmp.Or(s.resultError(a.Result, a.Err), laneError(a.Result, cmd.Request, core.Granted)); err != nil {
		return Grant{}, err
	}
	g := a.Result.Grant
	out := Grant{Number: g.Number, Token: Moment{Domain: a.Domain}.Token(g), Ended: a.Result.Ended, OnceFor: cmd.OnceFor}
	out.Attempt, out.ForgottenEarly, out.Unconfirmed = a.Result.Attempt, a.Result.ForgottenEarly, a.Result.Unconfirmed
	if g.EndsAt != 0 {
		out.MaxHoldLeft = max(s.now().Until(g.EndsAt), 1)
	}
	return out, nil
}

// notGranted returns the error for a request that was cancelled at the end of its wait.
func (c *Call) notGranted(ctx context.Context, r AcquireRequest) error {
	e := Refuse(driver.Busy, "lock %q was not granted within %v", r.Lock, r.Wait)
	e.Lock = r.Lock
	state, now, err := c.s.snapshot(ctx, true)
	if err != nil || !c.identity().Can(policy.Read, r.Lock) {
		return e // the details are optional
	}
	l, _ := state.Lock(r.Lock, 0)
	if e.Waiters = l.Waiters; len(l.Holders) > 0 {
		e.Holder = now.holder(&l.Holders[0].Holder)
	}
	if l.Closed {
		e.OpensIn = now.Until(l.OpensAt)
		e.Msg += fmt.Sprintf("; it is closed (%s) and opens in %v", CauseNames[l.ClosedCause], e.OpensIn.Round(time.Millisecond))
	}
	return e
}

// ValueChange has the fields that a put and a delete share.
type ValueChange struct {
	Lock       string
	IfRevision *uint64
	Token      string // if set, it must be the lock's current token
	// Secret is nil for a change without a session. Otherwise Request is required.
	Secret  *Secret
	Session core.SessionID
	Request *core.Request
}

// ValueLifetime has the fields of a put that remove its value later. At most one may be set.
type ValueLifetime struct {
	Bind    bool // when the session ends
	Publish bool // when the token's grant ends
}

// Put sets a lock's value.
func (c *Call) Put(ctx context.Context, v ValueChange, value []byte, life ValueLifetime) (core.Revision, error) {
	err := cmp.Or(
		checkValue(value),
		require(!life.Bind || v.Secret != nil, "bind needs session: the value is removed when that session ends"),
		require(!life.Publish || v.Token != "", "publish needs token: the value is removed when that grant ends"),
		require(!life.Publish || !life.Bind, "publish and bind exclude each other"),
	)
	if err != nil {
		return 0, err
	}
	// During a rolling upgrade, a primary must still be able to update the value of its acquire.
	publish := life.Publish && c.s.node.Status().Version >= core.RenewalVersion
	return c.changeValue(ctx, v, func(d core.Delete) core.Command {
		return core.Put{
			Session: d.Session, Request: d.Request, Lock: d.Lock, Conditional: d.Conditional, IfRevision: d.IfRevision, Token: d.Token,
			Value: append([]byte{}, value...), Bind: life.Bind, Publish: publish,
		}
	})
}

// Delete removes a lock's value.
func (c *Call) Delete(ctx context.Context, v ValueChange) (core.Revision, error) {
	return c.changeValue(ctx, v, func(d core.Delete) core.Command { return d })
}

// changeValue checks v, passes the shared fields to command, and runs the result.
func (c *Call) changeValue(ctx context.Context, v ValueChange, command func(core.Delete) core.Command) (core.Revision, error) {
	d := core.Delete{Lock: v.Lock}
	if v.IfRevision != nil {
		d.Conditional, d.IfRevision = true, core.Revision(*v.IfRevision)
	}
	err := cmp.Or(checkLock(v.Lock), require(v.Secret != nil || v.Request == nil, "request needs session: lanes belong to a session"))
	if v.Secret != nil {
		d.Session, d.Request = v.Session, *cmp.Or(v.Request, &core.Request{})
		err = cmp.Or(err, checkRequest(d.Request))
	}
	if err == nil && v.Token != "" {
		d.Token, err = c.s.now().writeToken(v.Token, v.Lock)
	}
	if err == nil && v.Secret != nil {
		err = c.checkOwner(ctx, v.Session, *v.Secret, nodeloop.Urgent(command(d)))
	}
	if err != nil {
		return 0, err
	}
	res, err := c.runValueChange(ctx, v.Lock, command(d))
	return res.Revision, cmp.Or(err, laneError(res, d.Request, core.Done))
}

// writeToken returns the number of a token that may change the value of lock.
func (m Moment) writeToken(text, lock string) (uint64, error) {
	t, err := fence.ParseToken(text)
	switch {
	case err != nil:
		return 0, Invalid("token: %v", err)
	case t.Lock != lock:
		return 0, Invalid("token is for lock %q: want a token for lock %q", t.Lock, lock)
	case t.Mode == fence.Revocation:
		return 0, Invalid("token %s is a revocation token: it can arm a gate but cannot write", t)
	case t.Domain != m.Domain:
		return 0, Invalid("token %s is from another lock service: this service's domain is %s", t, m.Domain)
	case uint64(t.Incarnation) != m.Incarnation:
		return 0, &driver.Error{Kind: driver.Stale, Outcome: driver.No, Lock: lock, Msg: fmt.Sprintf("token %s was issued before this service was restored", t)}
	}
	return t.Number, nil
}
