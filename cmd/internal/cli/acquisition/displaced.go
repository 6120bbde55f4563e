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
	if failed.EndedAgo < a.Host.Now().Sub(a.Began) && a.isDisplaced(ctx, failed) {
		a.Stderr.Printf("job %q runs in place of another command of this host, which will not be repeated: %s\n%s",
			a.Name, render.RunText(*failed), a.ownNameAdvice())
		a.reportDisplaced(ctx)
	}
}

// isDisplaced reports whether this host has started another command for the run that this start skips.
func (a *Acquisition) isDisplaced(ctx context.Context, run *cluster.Run) bool {
	entry, own := a.startEntry(run.Grant), a.Schedule.Fingerprint
	first, found := entry.read()
	if run.Host == a.Host.Name && run.Outcome == cluster.RunRunning {
		giveUp := a.Host.Now().Add(entryDelay - run.StartedAgo)
		for !found && a.Host.Now().Before(giveUp) && a.Host.Sleep(ctx, entryPause) {
			first, found = entry.read()
		}
	}
	if first.Command == "" && a.Schedule.HasOtherSchedule(run, a.Host.Name, a.Host.Now()) {
		return true // the run is a program's, or its entry is out of sight
	}
	if !found { // another host has run it, so the first start that skips here stands in
		entry.write(own, os.Link)
		first, found = entry.read()
	}
	return found && first.differsFrom(own)
}

// checkDisplaced returns the result of a displaced start, or nil if the skip of v stands.
func (a *Acquisition) checkDisplaced(ctx context.Context, v verdict) error {
	if a.Schedule == nil || v.yieldsTo == nil || !a.isDisplaced(ctx, v.yieldsTo) {
		return nil
	}
	why := fmt.Sprintf("job %q was skipped, because this host has started another command for its occurrence: %s",
		a.Name, render.RunText(*v.yieldsTo))
	if a.Schedule.IsPrompt(a.Began) {
		a.reportDisplaced(ctx)
		return exit.WithCode(a.ConflictCode, fmt.Errorf("%s\n%s", why, a.ownNameAdvice()))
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

// ownNameAdvice says how different commands share a lock.
func (a *Acquisition) ownNameAdvice() string {
	return "give each command a job of its own, around the shared lock: " +
		"holdfast run JOB --schedule CRON -- holdfast run " + output.ShellQuote(a.Name) + " --wait 1h -- CMD"
}
