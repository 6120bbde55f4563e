package service

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/state/core"
)

// RunNames are the names of the outcomes of runs in responses.
var RunNames = map[core.RunOutcome]string{
	core.RunRunning: "running", core.RunSucceeded: "succeeded", core.RunFailed: "failed", core.RunLost: "lost",
}

// Run is a remembered run with its times, as of one moment.
type Run struct {
	*core.Run
	StartedAt, EndedAt   time.Time // EndedAt is zero while it is running
	StartedAgo, EndedAgo time.Duration
	ForgetIn             time.Duration
	Before               *Run // the previous attempt, or nil
}

// Run adds the times to r. Its ages include any time for which the service was down, because
// monitoring must not take an old success for a recent one.
func (m Moment) Run(r *core.Run) Run {
	out := Run{Run: r, StartedAt: time.UnixMilli(r.StartedUnixMilli).UTC()}
	out.StartedAgo = m.Ago(r.Started, r.StartedUnixMilli)
	if r.Outcome != core.RunRunning {
		out.EndedAt = time.UnixMilli(r.EndedUnixMilli()).UTC()
		out.EndedAgo = min(m.Ago(r.Ended, r.EndedUnixMilli()), out.StartedAgo)
		out.ForgetIn = m.Until(r.ForgetAt())
	}
	if r.Previous != nil {
		out.Before = new(m.Run(r.Previous))
	}
	return out
}

// RunError is in the chain of the error for a key that has run.
type RunError struct{ Run Run }

// Error implements error.
func (e *RunError) Error() string {
	r, where := e.Run, ""
	if r.Host != "" {
		where = fmt.Sprintf(" on %q", r.Host)
	}
	switch r.Outcome {
	case core.RunRunning:
		return fmt.Sprintf("key %q has been running%s since %s", r.Key, where, r.StartedAt.Format(time.RFC3339))
	case core.RunLost:
		return fmt.Sprintf("key %q already ran%s, and lost the lock at %s", r.Key, where, r.EndedAt.Format(time.RFC3339))
	}
	return fmt.Sprintf("key %q already ran%s, and %s at %s", r.Key, where, RunNames[r.Outcome], r.EndedAt.Format(time.RFC3339))
}

// ConfirmRun uses up the key of a grant that the caller's session holds.
func (c *Call) ConfirmRun(ctx context.Context, id core.SessionID, secret Secret, token string) error {
	_, t, err := c.checkHolder(ctx, id, secret, token)
	if err == nil {
		err = noEffect(c.pace(ctx))
	}
	if err == nil {
		_, err = c.s.do(ctx, core.ConfirmRun{Lock: t.Lock, Grant: t.Number})
	}
	return err
}

// MarkOverdue marks a grant of the caller's session for monitors.
func (c *Call) MarkOverdue(ctx context.Context, cmd core.MarkOverdue, secret Secret) error {
	err := c.checkOwner(ctx, cmd.Session, secret, false)
	if err == nil {
		err = noEffect(c.pace(ctx))
	}
	if err == nil {
		_, err = c.s.do(ctx, cmd)
	}
	return err
}

// checkRunToken refuses a token that this service cannot have issued for a run.
func (s *Service) checkRunToken(id core.SessionID, t fence.Token) error {
	if t.Domain != s.now().Domain || t.Mode != fence.Exclusive || t.Slot != 0 || t.Expired {
		return notHolder(id, t)
	}
	return nil
}

func checkExit(e *core.Exit) error {
	if e == nil {
		return nil
	}
	return require(len(e.Signal) <= core.MaxSignal, "signal has %d bytes: want at most %d", len(e.Signal), core.MaxSignal)
}

func checkRunKey(field, key string) error {
	err := core.ValidateRunKey(key)
	return require(err == nil, "%s: %v", field, err)
}

// completeOccurrence validates the fields for a run, and adds the defaults and the time.
func (r *AcquireRequest) completeOccurrence() error {
	if !r.HasOnceFor && r.OnceFor == "" {
		return cmp.Or(require(r.Remember == 0, "remember_ms needs once_for"), require(r.Run == core.RunTerms{}, "confirm_run, await_outcome and schedule need once_for"))
	}
	r.Run.RememberGiven = r.Remember != 0
	r.Remember, r.UnixMilli = cmp.Or(r.Remember, core.DefaultRemember), time.Now().UnixMilli()
	return cmp.Or(
		checkRunKey("once_for", r.OnceFor), checkText("schedule", r.Run.Schedule),
		require(r.OncePer == 0, "once_for and once_per_ms are mutually exclusive"),
		require(!r.Shared && r.Limit <= 1, "once_for excludes shared and limit: a run holds its lock alone"),
		require(r.Remember >= core.MinRemember && r.Remember <= core.MaxPeriod, "remember_ms is %d: want %d … %d, or 0 for the default %d",
			r.Remember.Milliseconds(), core.MinRemember.Milliseconds(), core.MaxPeriod.Milliseconds(), core.DefaultRemember.Milliseconds()),
	)
}

// ClearRun forgets the ended run of a key, for an operator, and returns it.
func (c *Call) ClearRun(ctx context.Context, lock, key, by string) (revision core.Revision, cleared Run, err error) {
	op := &operation{
		call: "clear-run", lock: lock, by: by, on: fmt.Sprintf("key %q of lock %q", Clip(key), Clip(lock)),
		attrs: []any{"lock", loggedName(lock), "key", loggedName(key)},
	}
	err = c.operate(ctx, op, func() error {
		if err := cmp.Or(checkLock(lock), checkRunKey("key", key)); err != nil {
			return err
		}
		res, err := c.s.doAudited(ctx, op, core.ClearRun{Lock: lock, Key: key, By: op.by})
		if err == nil {
			revision, cleared = res.Revision, c.s.now().Run(res.Run)
		}
		return err
	})
	return revision, cleared, err
}

// ExtendSession raises a session's TTL, and then renews it. Only the renewal promises
// any time (B15).
func (c *Call) ExtendSession(ctx context.Context, id core.SessionID, secret Secret, ttl time.Duration) (Lease, error) {
	err := require(ttl >= core.MinTTL && ttl <= core.MaxTTL, "ttl_ms is %d: want %d … %d", ttl.Milliseconds(), core.MinTTL.Milliseconds(), core.MaxTTL.Milliseconds())
	if err == nil {
		err = c.authorize(ctx, toOpenSession)
	}
	if err == nil {
		err = c.checkRenewal(ctx, id, secret)
	}
	if err == nil {
		_, err = c.s.do(ctx, core.Extend{Session: id, TTL: ttl})
	}
	if err != nil {
		return Lease{}, err
	}
	lease, err := await(ctx, func(done func(Lease, error)) { c.s.keepAlive(id, done) })
	if err != nil && Classify(err).Kind != driver.SessionLost {
		err = unknownEffect(err)
	}
	return lease, err
}

func runBytes(r *core.Run) int {
	if r == nil {
		return 0
	}
	return 2*itemBytes + core.MaxSignal + len(r.Key) + len(r.Label) + len(r.Host) + len(r.Reason) + len(r.Schedule) + runBytes(r.Previous)
}
