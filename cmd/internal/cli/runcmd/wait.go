package runcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
	"holdfast/internal/client/waiting"
)

const (
	// announceAfter is how long a request waits in the queue before the user is told.
	announceAfter = 3 * time.Second
	// redialPause spaces the attempts to reach a service that is not up.
	redialPause = 500 * time.Millisecond
	// redialTimeout bounds each of them. It is long because a new client discards the unfinished
	// handshakes of the previous one, which gives a busy host or service more work.
	redialTimeout = time.Minute
)

// waitFlags holds the flags that bound the wait for a lock.
type waitFlags struct {
	wait   time.Duration
	noWait bool
}

func (f *waitFlags) register(cmd *cobra.Command) {
	durationFlag(cmd, &f.wait, "wait", 0, 0, "how long to wait for a server and the lock; 0 means --no-wait (default: 5s for a server, no limit for the lock)")
	flags.AddBool(cmd.Flags(), &f.noWait, "no-wait", "do not wait: exit with 75 if the lock is held")
}

// check validates the flags, and turns --wait 0 into --no-wait.
func (f *waitFlags) check(cmd *cobra.Command) error {
	if f.noWait && f.wait > 0 {
		return exit.Usagef("--wait and --no-wait cannot be combined")
	}
	f.noWait = f.noWait || f.wait == 0 && cmd.Flags().Changed("wait")
	return nil
}

// startWait makes the wait begin now.
func (a *acquisition) startWait() {
	now := a.host.now()
	a.wait = waiting.Wait{Persistent: true, AwaitsKey: true}
	if a.acquire.OnceFor != "" {
		a.wait.Patience = a.options.TTL // a job that gives up may never run
	}
	a.waitLength = a.givenWait
	switch {
	case a.acquire.Try:
		a.wait.Limit = waiting.Once
	case a.givenWait > 0:
		a.wait.Limit = waiting.Given
	case a.schedule != nil:
		a.wait.Limit = waiting.Scheduled
	default:
		return
	}
	if a.schedule != nil && !a.acquire.Try {
		a.waitLength = a.schedule.LimitWait(a.givenWait, now)
	}
	a.wait.Until = now.Add(a.waitLength)
}

// dial connects. The first attempt has its own timeout, however short --wait is. Further
// attempts follow for as long as the wait outlasts an outage.
func (a *acquisition) dial(ctx context.Context) error {
	settings := backend.Settings{Warn: a.stderr.Printf}
	retry, err := a.dialOnce(ctx, settings)
	settings.DialTimeout = redialTimeout
	wait, cancel := context.WithDeadline(ctx, a.wait.OutageEnd())
	defer cancel()
	for retry && a.host.sleep(wait, redialPause) {
		a.reportOutage(err)
		var next error
		if retry, next = a.dialOnce(wait, settings); next == nil || wait.Err() == nil {
			err = next // an interrupted attempt says less than the one before it
		}
	}
	return err
}

// dialOnce connects in the job's turn, or reports whether a later attempt could succeed.
func (a *acquisition) dialOnce(ctx context.Context, s backend.Settings) (retry bool, err error) {
	a.takeTurn(ctx)
	retry, err = a.connectWithinQuota(ctx, s)
	if err != nil {
		a.endTurn()
	}
	return retry, err
}

// reportOutage says once that the service is unreachable, and that the wait goes on.
func (a *acquisition) reportOutage(err error) {
	if a.outage == nil {
		a.sayStillTrying(&a.serviceOutage, err)
	}
	a.outage = err
}

// reportNoRoom is [acquisition.reportOutage] for a refusal that the end of another job may lift.
func (a *acquisition) reportNoRoom(refusal error) {
	if a.noRoom == nil && a.announcesWait() {
		a.sayStillTrying(&outage{}, refusal)
	}
	a.noRoom = refusal
	a.endTurn()
}

// waitsForNextOccurrence reports whether the schedule ends the wait, rather than --wait.
func (a *acquisition) waitsForNextOccurrence() bool {
	return a.schedule != nil && a.schedule.Occurrence.Next.Sub(a.wait.Until) < time.Second
}

// waitLimit completes "was not granted".
func (a *acquisition) waitLimit() string {
	if a.waitsForNextOccurrence() {
		return "before the next occurrence"
	}
	return "within " + a.waitLength.String()
}

// isQuiet reports whether the wait may end in a success without output. Cron mails any output,
// so only a person at a terminal is then told how the wait goes.
func (a *acquisition) isQuiet() bool { return a.schedule != nil && !a.host.atTerminal }

// note reports a step of the wait that needs no action.
func (a *acquisition) note(format string, args ...any) {
	if !a.isQuiet() {
		a.stderr.Printf(format, args...)
	}
}

// announcesWait is false if the wait may end in a quiet skip.
func (a *acquisition) announcesWait() bool { return a.conflictCode != exit.OK && !a.isQuiet() }

// announceWait tells the user what a queued request waits for, if it stays queued for long.
func (a *acquisition) announceWait(ctx context.Context) {
	if !a.host.sleep(ctx, announceAfter) {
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
		a.stderr.Printf("waiting for lock %q: %s", a.name, obstacle)
	}
}

// onlyAwaitsOutcome reports whether a running --once-for key can only keep this start waiting.
func (a *acquisition) onlyAwaitsOutcome() bool {
	return a.acquire.OnceFor != "" && a.schedule == nil && !a.acquire.RetryFailed && !a.acquire.Try
}

// announceRun says once that this start waits for the run of its key. With --once-for it does so even
// before a quiet skip, because that wait has no limit, and a scheduler's starts would pile up unseen.
func (a *acquisition) announceRun(run *cluster.Run) {
	switch {
	case a.watch.announced:
	case a.onlyAwaitsOutcome():
		a.stderr.Printf("waiting for the outcome of a key of lock %q: %s; a scheduler should pass --no-wait", a.name, render.RunText(*run))
	case a.announcesWait():
		a.stderr.Printf("waiting for lock %q: %s", a.name, render.RunText(*run))
	}
	a.watch.announced = true
}

// obstacle describes what keeps a queued request waiting, as far as the service tells.
func (a *acquisition) obstacle(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	switch l, err := a.conn.Inspect(ctx, a.name); {
	case err != nil:
	case len(l.Holders) > 0:
		return backend.HeldBy(l)
	case l.Closed:
		return fmt.Sprintf("it is closed by %s, and opens in %s", l.ClosedCause, formatWait(l.OpensIn))
	}
	return "another client holds it"
}
