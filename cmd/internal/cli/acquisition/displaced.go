package acquisition

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
	"holdfast/internal/driver"
)

// Two crontab lines with one name get one key whenever their times coincide, and only one of them
// runs. The other is displaced: its skip duplicates nothing, so it must not be silent.

const (
	// entryDelay is how long after its grant a run may still be about to write its entry.
	entryDelay = 3 * time.Second
	entryPause = 100 * time.Millisecond
)

func (a *Acquisition) startEntry(grant uint64) startEntry {
	return a.Schedule.Starts.entry(a.Target.Address(), a.Host.Name, a.Name, a.Acquire.OnceFor, grant)
}

// noteStart tells the host's other starts which command has got the occurrence.
func (a *Acquisition) noteStart(ctx context.Context, lock holder.Lock) {
	token := lock.(*holdfast.Grant).Token()
	if a.Acquire.RetryFailed && a.Record != nil && a.Schedule.IsPrompt(a.Began) {
		if attempt, _ := a.Record.Attempt(token); attempt > 1 {
			a.checkRetry(ctx)
		}
	}
	a.startEntry(token.Number).write(a.Schedule.Fingerprint, os.Rename)
}

// checkRetry keeps a command from passing for the retry of another one that has failed. A start
// that began after the failure may be its repair.
func (a *Acquisition) checkRetry(ctx context.Context) {
	look, err := a.look(ctx)
	if err != nil || look.Run == nil || look.Run.Previous == nil {
		return
	}
	failed := look.Run.Previous
	if failed.EndedAgo >= a.Host.Now().Sub(a.Began) {
		return
	}
	if other := a.findOtherWork(ctx, failed); other != "" {
		a.Stderr.Printf("job %q runs in place of %s, which will not be repeated: %s\n%s",
			a.Name, other, render.RunText(*failed), a.displacedAdvice())
		a.reportDisplaced(ctx)
	}
}

// findOtherWork says how the work that was started for a run differs from this start's. It returns ""
// if that is not known to differ.
func (a *Acquisition) findOtherWork(ctx context.Context, run *cluster.Run) string {
	entry, own := a.startEntry(run.Grant), a.Schedule.Fingerprint
	first, found := entry.read()
	if run.Host == a.Host.Name && run.Outcome == cluster.RunRunning {
		giveUp := a.Host.Now().Add(entryDelay - run.StartedAgo)
		for !found && a.Host.Now().Before(giveUp) && a.Host.Sleep(ctx, entryPause) {
			first, found = entry.read()
		}
	}
	// A program writes no entry, and that of another host or user is out of sight.
	knowsCommand := run.Host == a.Host.Name && first.Command != ""
	if !knowsCommand && a.Schedule.HasOtherSchedule(run, a.Host.Name, a.Host.Now()) {
		return fmt.Sprintf("a command with another schedule (%s, not %s)",
			output.Printable(run.Schedule), a.Schedule.Calendar)
	}
	if !found { // another host has run it, so the first start that skips here stands in
		entry.write(own, os.Link)
		first, found = entry.read()
	}
	switch {
	case !found:
		return ""
	case differ(first.Command, own.Command):
		return "another command of this host (its arguments, --output, --fence or --arm differ)"
	case !differ(first.Place, own.Place):
		return ""
	case first.Command == "" || entry.isAnotherUsers():
		return "another user's command on this host"
	}
	return "the same command in another directory of this host"
}

// checkDisplaced returns the result of a displaced start, or nil if the skip of v stands.
func (a *Acquisition) checkDisplaced(ctx context.Context, v verdict) error {
	if a.Schedule == nil || v.yieldsTo == nil {
		return nil
	}
	other := a.findOtherWork(ctx, v.yieldsTo)
	if other == "" {
		return nil
	}
	why := fmt.Sprintf("job %q was skipped, because its occurrence has gone to %s: %s",
		a.Name, other, render.RunText(*v.yieldsTo))
	if a.Schedule.IsPrompt(a.Began) {
		a.reportDisplaced(ctx)
		return exit.WithCode(a.ConflictCode, fmt.Errorf("%s\n%s", why, a.displacedAdvice()))
	}
	if a.terms().catchesUp(a.Host.Now(), v.yieldsTo) && !a.Host.AtTerminal {
		return nil
	}
	if v.yieldsTo.Outcome == cluster.RunSucceeded {
		why += "; " + a.advice().clear
	}
	return exit.WithCode(exit.Code(v.why), errors.New(why))
}

func (a *Acquisition) reportDisplaced(ctx context.Context) {
	var err error
	if a.Conn == nil {
		a.takeTurn(ctx)
		_, err = a.Connect(ctx, backend.Settings{})
	}
	if err == nil {
		f := driver.StartFailure{Label: a.Label, Host: a.Host.Name, Remember: a.Acquire.Remember}
		err = a.Schedule.ReportDisplaced(ctx, a.Conn, f)
	}
	if err != nil {
		a.Stderr.Printf("the failure to start was not recorded: %s", exit.Message(err))
	}
}

// displacedAdvice begins with the copies of one job, which names of their own would run twice.
func (a *Acquisition) displacedAdvice() string {
	return "copies of one job must start alike, with the same schedule, arguments, user and directory; " +
		"only if the work differs, " + a.ownNameAdvice()
}

// ownNameAdvice says how different commands share a lock.
func (a *Acquisition) ownNameAdvice() string {
	return "give each command a job of its own, around the shared lock: " +
		"holdfast run JOB --schedule CRON -- holdfast run " + output.ShellQuote(a.Name) + " --wait 1h -- CMD"
}
