package acquisition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
	"holdfast/internal/base/sleep"
	"holdfast/internal/client/waiting"
)

// redialTimeout bounds each further attempt to reach a service. It is long because a new client discards
// the unfinished handshakes of the previous one, which gives a busy host or service more work.
const redialTimeout = time.Minute

// WaitFlags holds the flags that bound the wait for a lock.
type WaitFlags struct {
	Wait   time.Duration
	NoWait bool
}

// Register adds the flags to cmd.
func (f *WaitFlags) Register(cmd *cobra.Command) {
	holder.DurationFlag(cmd, &f.Wait, "wait", 0, 0, "how long to wait for a server and the lock; 0 means --no-wait (default: 5s for a server, no limit for the lock)")
	flags.AddBool(cmd.Flags(), &f.NoWait, "no-wait", "do not wait: exit with 75 if the lock is held")
}

// Check validates the flags, and turns --wait 0 into --no-wait.
func (f *WaitFlags) Check(cmd *cobra.Command) error {
	if f.NoWait && f.Wait > 0 {
		return exit.Usagef("--wait and --no-wait cannot be combined")
	}
	f.NoWait = f.NoWait || f.Wait == 0 && cmd.Flags().Changed("wait")
	return nil
}

// StartWait makes the wait begin now.
func (a *Acquisition) StartWait() {
	now := a.Host.Now()
	a.Wait = waiting.Wait{Persistent: true, AwaitsKey: true}
	if a.Acquire.OnceFor != "" {
		a.Wait.Patience = a.Options.TTL // a job that gives up may never run
	}
	a.waitLength = a.GivenWait
	switch {
	case a.Acquire.Try:
		a.Wait.Limit = waiting.Once
	case a.GivenWait > 0:
		a.Wait.Limit = waiting.Given
	case a.Schedule != nil:
		a.Wait.Limit = waiting.Scheduled
	default:
		return
	}
	if a.Schedule != nil && !a.Acquire.Try {
		a.waitLength = a.Schedule.LimitWait(a.GivenWait, now)
	}
	a.Wait.Until = now.Add(a.waitLength)
}

// dial connects. The first attempt has its own timeout, however short --wait is. Further
// attempts follow for as long as the wait outlasts an outage.
func (a *Acquisition) dial(ctx context.Context) error {
	settings := backend.Settings{Warn: a.Stderr.Printf}
	retry, err := a.dialOnce(ctx, settings)
	settings.DialTimeout = redialTimeout
	wait, cancel := context.WithDeadline(ctx, a.Wait.OutageEnd())
	defer cancel()
	for retry && a.Host.Sleep(wait, holder.RedialPause) {
		a.reportOutage(err)
		var next error
		if retry, next = a.dialOnce(wait, settings); next == nil || wait.Err() == nil {
			err = next // an interrupted attempt says less than the one before it
		}
	}
	return err
}

// dialOnce connects in the job's turn, or reports whether a later attempt could succeed.
func (a *Acquisition) dialOnce(ctx context.Context, s backend.Settings) (retry bool, err error) {
	a.takeTurn(ctx)
	retry, err = a.connectWithinQuota(ctx, s)
	if err != nil {
		a.endTurn()
	}
	return retry, err
}

// reportOutage says once that the service is unreachable, and that the wait goes on.
func (a *Acquisition) reportOutage(err error) {
	if a.outage == nil {
		a.sayStillTrying(&a.ServiceOutage, err)
	}
	a.outage = err
}

// reportNoRoom is [Acquisition.reportOutage] for a refusal that the end of another job may lift.
func (a *Acquisition) reportNoRoom(refusal error) {
	if a.noRoom == nil && a.announcesWait() {
		a.sayStillTrying(&holder.Outage{}, refusal)
	}
	a.noRoom = refusal
	a.endTurn()
}

// reportOtherLimit says once that the holders have another limit. It does so even before a quiet
// skip, because nothing else would show a limit that is wrong.
func (a *Acquisition) reportOtherLimit(limitInUse uint32) {
	if a.hasReportedLimit {
		return
	}
	a.hasReportedLimit = true
	a.Stderr.Printf("lock %q is in use with limit %d, not %d; waiting until its holders have left",
		a.Name, limitInUse, a.Acquire.Limit)
}

// waitsForNextOccurrence reports whether the schedule ends the wait, rather than --wait.
func (a *Acquisition) waitsForNextOccurrence() bool {
	return a.Schedule != nil && a.Schedule.Occurrence.Next.Sub(a.Wait.Until) < time.Second
}

// waitLimit completes "was not granted".
func (a *Acquisition) waitLimit() string {
	if a.waitsForNextOccurrence() {
		return "before the next occurrence"
	}
	return "within " + a.waitLength.String()
}

// isQuiet reports whether the wait may end in a success without output. Cron mails any output,
// so only a person at a terminal is then told how the wait goes.
func (a *Acquisition) isQuiet() bool { return a.Schedule != nil && !a.Host.AtTerminal }

// Note reports a step of the wait that needs no action.
func (a *Acquisition) Note(format string, args ...any) {
	if !a.isQuiet() {
		a.Stderr.Printf(format, args...)
	}
}

// announcesWait is false if the wait may end in a quiet skip.
func (a *Acquisition) announcesWait() bool { return a.ConflictCode != exit.OK && !a.isQuiet() }

// announceWait tells the user what a queued request waits for, if it stays queued for long.
func (a *Acquisition) announceWait(ctx context.Context) {
	if !a.Host.Sleep(ctx, holder.AnnounceAfter) {
		return
	}
	if a.onlyAwaitsOutcome() {
		if own, _ := a.look(ctx); ctx.Err() == nil && own.Run != nil && own.Run.Outcome == cluster.RunRunning {
			a.announceRun(own.Run)
			return
		}
	}
	if !a.announcesWait() {
		return
	}
	if obstacle := a.obstacle(ctx); ctx.Err() == nil {
		a.Stderr.Printf("waiting for lock %q: %s", a.Name, obstacle)
	}
}

// onlyAwaitsOutcome reports whether a running --once-for key can only keep this start waiting.
func (a *Acquisition) onlyAwaitsOutcome() bool {
	return a.Acquire.OnceFor != "" && a.Schedule == nil && !a.Acquire.RetryFailed && !a.Acquire.Try
}

// announceRun says once that this start waits for the run of its key. With --once-for it does so even
// before a quiet skip, because that wait has no limit, and a scheduler's starts would pile up unseen.
func (a *Acquisition) announceRun(run *cluster.Run) {
	switch {
	case a.watch.announced:
	case a.onlyAwaitsOutcome():
		a.Stderr.Printf("waiting for the outcome of a key of lock %q: %s; a scheduler should pass --no-wait", a.Name, render.RunText(*run))
	case a.announcesWait():
		a.Stderr.Printf("waiting for lock %q: %s", a.Name, render.RunText(*run))
	}
	a.watch.announced = true
}

// obstacle describes what keeps a queued request waiting, as far as the service tells.
func (a *Acquisition) obstacle(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	switch l, err := a.Conn.Inspect(ctx, a.Name); {
	case err != nil:
	case len(l.Holders) > 0:
		return backend.HeldBy(l)
	case l.Closed:
		return fmt.Sprintf("it is closed by %s, and opens in %s", l.ClosedCause, formatWait(l.OpensIn))
	}
	return "another client holds it"
}

// CallWithinWait connects, and repeats an idempotent call during an outage until --wait
// expires. The first attempt has its own timeout, however short --wait is.
func (a *Acquisition) CallWithinWait(ctx context.Context, call func(context.Context) error) error {
	a.StartWait()
	wait, cancel := context.WithDeadline(ctx, a.Wait.OutageEnd())
	defer cancel()
	err := a.dial(ctx)
	if err != nil {
		return err
	}
	defer a.close()
	for err = call(ctx); exit.Code(err) == exit.Unreachable; err = call(wait) {
		if errors.Is(err, holdfast.ErrUnavailable) {
			err = a.Service.Unreachable(err)
		}
		sleep.For(wait, holder.RedialPause)
		if wait.Err() != nil {
			return cmp.Or(a.outage, err) // an interrupted attempt says less than the one before it
		}
		a.reportOutage(err)
	}
	return err
}
