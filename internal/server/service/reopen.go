package service

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/state/core"
)

// Reopen ends a lock's once-per period, for an operator. If cmd.Closing is 0, it
// ends the current one.
// opensIn is the rest of a lock-delay that keeps the lock closed, or 0.
func (c *Call) Reopen(ctx context.Context, cmd core.EndPeriod) (revision core.Revision, opensIn time.Duration, err error) {
	op := &operation{call: "reopen", lock: cmd.Lock, by: cmd.By, on: fmt.Sprintf("lock %q", Clip(cmd.Lock)), attrs: []any{"lock", loggedName(cmd.Lock)}}
	if cmd.HasLockDelay {
		op.on += fmt.Sprintf(" with lock-delay %v", cmd.LockDelay)
	}
	err = c.operate(ctx, op, func() error {
		if err := cmp.Or(checkLock(cmd.Lock), checkDuration("lock_delay_ms", cmd.LockDelay, core.MaxPeriod)); err != nil {
			return err
		}
		state, _, err := c.s.snapshot(ctx, false)
		if err != nil {
			return err
		}
		l, _ := state.Lock(cmd.Lock, 0)
		if by := l.ClosedBy; by.Session != 0 {
			op.on += fmt.Sprintf(", closed by session %d (%q on %q)", by.Session, Clip(by.Label), Clip(by.Host))
		}
		cmd.Closing, cmd.By = cmp.Or(cmd.Closing, l.Closing), op.by
		res, err := c.s.doAudited(ctx, op, cmd)
		revision, opensIn = res.Revision, res.OpensIn
		return err
	})
	return revision, opensIn, err
}

// RefundPeriod takes back the run or once-per period that the caller's session started,
// because the work never began. The session must still hold the grant with this token.
func (c *Call) RefundPeriod(ctx context.Context, id core.SessionID, secret Secret, token string) error {
	state, t, err := c.checkHolder(ctx, id, secret, token)
	if err != nil {
		return err
	}
	l, _ := state.Lock(t.Lock, 0)
	if len(l.Runs) > 0 && l.Runs[0].Grant == t.Number {
		_, err = c.s.do(ctx, core.ClearRun{Lock: t.Lock, Key: l.Runs[0].Key, Grant: t.Number})
		return err
	}
	cmd := core.EndPeriod{Lock: t.Lock, Closing: l.Closing}
	if l.ClosedCause == core.CauseOncePer && l.ClosedBy.Session == 0 {
		return Deny(driver.NotOperator, "lock %q was closed by an older release, which did not record the session: only an operator can reopen it", t.Lock)
	}
	// An earlier copy of this call may have refunded the period. The call must then succeed,
	// because a client that is refused keeps its grant and does the work.
	if !state.Refundable(t.Lock, t.Number, id) {
		return nil
	}
	res, err := c.s.do(ctx, cmd)
	if res.Status != core.Refused {
		return err
	}
	state, _, readErr := c.s.snapshot(ctx, false)
	if readErr != nil {
		return readErr
	}
	if now, _ := state.Lock(t.Lock, 0); !now.Closed || now.Closing != l.Closing {
		return nil // another copy has overtaken this one
	}
	return err
}
