package acquisition

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/holder"
	"holdfast/internal/base/arming"
)

// firstGrantPatience is how long a run keeps its place in the queue although it cannot arm.
const firstGrantPatience = 5 * time.Second

// ArmPolicy returns the policy for a grant. consequence ends the message of a failure.
func (a *Acquisition) ArmPolicy(lock holder.Lock, consequence string) holder.ArmPolicy {
	return holder.ArmPolicy{
		Rule: a.ArmRule(), Consequence: consequence, WasQueued: a.wasQueued,
		KeepFor:      a.keepFirstGrant(),
		Refund:       func(ctx context.Context) bool { return a.tryRefund(ctx, lock) },
		ReportOutage: a.reportGateOutage,
	}
}

// keepFirstGrant returns [holder.ArmPolicy.KeepFor]. A run has reached its gates before it queued, so a
// failure is probably a brief restart, which should not reorder the queue. The order does not
// matter to hosts that share a key or a period.
func (a *Acquisition) keepFirstGrant() func(arming.Attempt) time.Duration {
	if a.Unarmed != nil || a.Acquire.OnceFor != "" || a.Acquire.OncePer > 0 {
		return nil
	}
	var until time.Time
	return func(attempt arming.Attempt) time.Duration {
		if until.IsZero() {
			until = attempt.Began.Add(firstGrantPatience)
		}
		return until.Sub(attempt.Ended)
	}
}

// AwaitGates is [holder.Job.OpenGates], which it repeats within the wait while an HTTP gate or a gate's
// database is away.
func (a *Acquisition) AwaitGates(cmd *cobra.Command, f *holder.Flags, permits int) (closeGates func(), err error) {
	a.StartWait()
	ctx, interrupted, stop := a.Host.Interrupts(cmd.Context())
	defer stop()
	httpWait := a.NewHTTPWait()
	closeGates, err = a.OpenGates(ctx, cmd, f, permits)
	if err == nil {
		a.StartWait() // only an outage counts against the wait
	}
	for err != nil && (httpWait.RetriesOpen(ctx, err) || a.waitsOutGate(ctx, err)) {
		closeGates, err = a.OpenGates(ctx, cmd, f, permits)
	}
	a.GateOutage = holder.Outage{}
	if signaled := endedBy(interrupted()); signaled != nil {
		if err == nil {
			closeGates()
		}
		return nil, signaled
	}
	return closeGates, err
}

// waitsOutGate pauses after a failure to open a gate's database, and reports whether to try again. A
// run without a limit on its wait does not, as it does not wait for its service.
func (a *Acquisition) waitsOutGate(ctx context.Context, err error) bool {
	o, now := &a.GateOutage, a.Host.Now()
	if !holder.IsGateOutage(err) || ctx.Err() != nil || !a.Wait.IsBounded() || a.Wait.IsOver(now) || !o.MayEnd(err, now) {
		return false
	}
	a.reportGateOutage(err)
	return a.Host.Sleep(ctx, a.Wait.Clip(now, o.Pause(now)))
}

func (a *Acquisition) reportGateOutage(err error) {
	if o := &a.GateOutage; !o.Reported {
		o.Reported = true
		a.sayStillTrying(o, err)
	}
}

func (a *Acquisition) sayStillTrying(o *holder.Outage, err error) {
	limit := "within --wait " + a.waitLength.String()
	if a.waitsForNextOccurrence() {
		limit = "until the next occurrence"
	} else if !a.Wait.IsBounded() {
		limit = "for " + a.Options.TTL.String()
	}
	a.Stderr.Printf("still trying, %s: %s", limit, o.Describe(err))
}
