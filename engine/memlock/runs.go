package memlock

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/state/core"
)

// acquireCommand validates a request and returns its command.
func (x *session) acquireCommand(req driver.AcquireRequest) (core.Acquire, error) {
	// A Value is refused because nothing here could read it.
	err := req.CheckTerms("memlock", driver.OptionShared, driver.OptionLimit, driver.OptionLockDelay, driver.OptionOncePer, driver.OptionMaxHold, driver.OptionOnceFor)
	if err != nil {
		return core.Acquire{}, err
	}
	t := req.Terms
	cmd := core.Acquire{
		Session: x.id, Request: core.Request{Lane: req.ID.Lane, N: req.ID.N}, Lock: req.Lock, Try: req.Try,
		Shared: t.Shared, Limit: t.Limit, LockDelay: t.LockDelay, OncePer: t.OncePer, MaxHold: t.MaxHold, RetryFailed: t.RetryFailed,
		AwaitsLimit: t.AwaitsLimit,
	}
	err = core.ValidateLockName(req.Lock)
	if r := t.Run; r != nil && err == nil {
		cmd.OnceFor, cmd.RetryFailed, cmd.Remember = r.Key, r.RetryFailed, cmp.Or(r.Remember, core.DefaultRemember)
		cmd.UnixMilli = time.Now().UnixMilli()
		cmd.Run = core.RunTerms{Confirm: x.confirmsRuns.Load(), AwaitOutcome: r.AwaitOutcome, RememberGiven: r.Remember != 0}
		err = core.ValidateRunKey(r.Key)
	}
	if err == nil && cmd.Remember > core.MaxPeriod {
		err = fmt.Errorf("option Remember %v: want at most 400 days", cmd.Remember)
	}
	if err != nil {
		return cmd, &driver.Error{Kind: driver.Invalid, Outcome: driver.No, Lock: req.Lock, Err: err}
	}
	return cmd, nil
}

var _ driver.Confirmer = (*session)(nil)

// CheckRunKeys implements [driver.Confirmer]. The service always has the newest version.
func (x *session) CheckRunKeys(context.Context) error {
	x.confirmsRuns.Store(true)
	return nil
}

// ConfirmRun implements [driver.Confirmer].
func (x *session) ConfirmRun(ctx context.Context, t fence.Token) error {
	_, err := x.do(ctx, core.ConfirmRun{Lock: t.Lock, Grant: t.Number})
	return err
}

// RefundRun implements [driver.Confirmer].
func (x *session) RefundRun(ctx context.Context, t fence.Token) error {
	x.s.mu.Lock()
	key := x.jobs[t.Number]
	x.s.mu.Unlock()
	_, err := x.do(ctx, core.ClearRun{Lock: t.Lock, Key: key, Grant: t.Number})
	return err
}

var _ driver.PeriodRefunder = (*session)(nil)

// RefundPeriod implements [driver.PeriodRefunder].
func (x *session) RefundPeriod(ctx context.Context, t fence.Token) error {
	x.s.mu.Lock()
	l, _ := x.s.mu.state.Lock(t.Lock, 0)
	refundable := x.s.mu.state.Refundable(t.Lock, t.Number, x.id)
	x.s.mu.Unlock()
	if !refundable {
		return nil
	}
	_, err := x.do(ctx, core.EndPeriod{Lock: t.Lock, Closing: l.Closing})
	return err
}

var (
	outcomeNames = map[core.RunOutcome]string{
		core.RunRunning: driver.RunRunning, core.RunSucceeded: driver.RunSucceeded, core.RunFailed: driver.RunFailed, core.RunLost: driver.RunLost,
	}
	causeNames = map[core.Cause]string{
		core.CauseExpired: "expired", core.CauseEnded: "ended", core.CauseOperator: "operator", core.CauseMaxHold: "max-hold",
	}
)

// describeRun converts the run that has refused a key. s.mu is held.
func (s *Service) describeRun(r *core.Run) driver.Run {
	now := s.mu.lease.Clock(s.now())
	run := driver.Run{
		Key: r.Key, Outcome: outcomeNames[r.Outcome], Attempts: int(r.Attempts), Grant: r.Grant,
		SessionID: uint64(r.Session), Label: r.Label, Host: r.Host,
		Started: time.UnixMilli(r.StartedUnixMilli).UTC(), StartedAgo: timeUntil(now, r.Started),
		Cause: causeNames[r.Cause],
	}
	if r.Outcome != core.RunRunning {
		run.Ended = time.UnixMilli(r.EndedUnixMilli()).UTC()
		run.EndedAgo, run.ForgetIn = timeUntil(now, r.Ended), max(0, timeUntil(r.ForgetAt(), now))
	}
	return run
}
