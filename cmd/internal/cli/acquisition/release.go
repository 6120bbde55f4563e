package acquisition

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/internal/client/waiting"
	"holdfast/internal/driver"
)

// hasExpired reports whether a lock that was never used has expired, as on an overloaded host, and
// has left nothing used. err says why the command was not started.
func (a *Acquisition) hasExpired(lock holder.Lock, err error) bool {
	lost, ok := errors.AsType[*holdfast.Lost](context.Cause(lock.Context()))
	expired := ok && (lost.Cause == holdfast.CauseExpired || lost.Cause == holdfast.CauseUnreachable) || !ok && driver.KindOf(err) == driver.SessionLost
	// A grant has closed the lock for its period, and another try would look like a skip.
	usedPeriod := a.Acquire.OncePer > 0 && !a.Acquire.RetryFailed
	return expired && !usedPeriod
}

// refund gives back the period or the key that a grant has used. After a success it does nothing.
func (a *Acquisition) refund(lock holder.Lock) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), remote.CallTimeout)
	defer cancel()
	switch grant, _ := lock.(*holdfast.Grant); {
	case a.refunded:
	case a.Record != nil:
		err = a.Record.RefundRun(ctx, grant.Token())
	case a.Acquire.OncePer > 0 && !a.Acquire.RetryFailed:
		err = a.Conn.Server.RefundPeriod(ctx, grant)
	}
	a.refunded = err == nil
	return err
}

// tryRefund returns false if the service has no refunds. After any other failure the refund may
// have taken effect, so the grant must not be used. It outlasts an outage that the lease survives,
// because a period that stays used would end the run. ctx ends with the grant.
func (a *Acquisition) tryRefund(ctx context.Context, lock holder.Lock) bool {
	rule := a.ArmRule()
	giveUp := rule.RefundDeadline(a.Host.Now(), a.Options.TTL)
	err := a.refund(lock)
	for waiting.MayHaveRefunded(err) && a.Host.Now().Before(giveUp) && a.Host.Sleep(ctx, waiting.Pause) {
		err = a.refund(lock)
	}
	return err == nil || waiting.MayHaveRefunded(err)
}

// releaseUnused refunds and releases a lock whose command never started.
func (a *Acquisition) releaseUnused(lock holder.Lock, signals <-chan os.Signal) {
	switch err := a.refund(lock); {
	case err == nil:
	case a.Record == nil:
		a.Stderr.Printf("lock %q may stay closed for this period: %s; %s", a.Name, exit.Message(err), a.advice().reopen)
	case !a.Acquire.RetryFailed && !a.leftNoRun(context.Background(), lock.(*holdfast.Grant)):
		a.Stderr.Printf("key %q may count as used: %s; %s", a.Acquire.OnceFor, exit.Message(err), a.advice().clear)
	}
	_ = a.Release(lock, signals, holdfast.Failed()) // if not, the lease expires
}

// leftNoRun reports whether the service is known to have no run of a grant. A grant that has ended
// cannot be refunded, but its end has freed a key that was never confirmed.
func (a *Acquisition) leftNoRun(ctx context.Context, grant *holdfast.Grant) bool {
	look, err := a.look(ctx)
	return err == nil && (look.Run == nil || look.Run.Grant != grant.Token().Number)
}

// Release releases the lock. During an outage, that can take a job the rest of its lease, so
// a stop signal limits the wait to the time of one more call.
func (a *Acquisition) Release(lock holder.Lock, signals <-chan os.Signal, opts ...holdfast.ReleaseOption) error {
	if a.abandoned = a.HasReplacedGrant(); a.abandoned {
		return nil
	}
	done := make(chan error, 1)
	go func() { done <- lock.Release(context.Background(), opts...) }()
	var limit <-chan time.Time
	for {
		select {
		case err := <-done:
			// The lock may have been lost between the command's end and the release.
			if g, ok := lock.(*holdfast.Grant); ok && g.Cause() != nil && (a.Acquire.OnceFor != "" || a.Acquire.RetryFailed) {
				return errors.New(exit.Message(g.Cause()) + "; " + holder.TokenText(g) + "; " + notRecorded)
			}
			return err
		case s := <-signals:
			if limit == nil && supervise.IsStopSignal(s) {
				limit = time.After(remote.CallTimeout)
			}
		case <-limit:
			a.abandoned = true
			return fmt.Errorf("a signal ended the wait for the release of lock %q; %s", a.Name, notRecorded)
		}
	}
}

const notRecorded = "the outcome of the run may not be recorded"
