package runcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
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

// fingerprint leaves out the environment, which differs between any two starts by some schedulers.
func (f *runFlags) fingerprint(argv []string, atTerminal bool) fingerprint {
	command := digest(digest(argv...), digest(f.output...), digest(f.fence...), digest(f.arm...))
	if atTerminal { // a person may repeat a line as another user, or in another directory
		return fingerprint{command: command}
	}
	dir, _ := os.Getwd()
	return fingerprint{command: command, place: digest(strconv.Itoa(os.Getuid()), dir)}
}

func (a *acquisition) startEntry(grant uint64) startEntry {
	return a.host.starts.entry(a.target.Address(), a.host.name, a.name, a.acquire.OnceFor, grant)
}

// noteStart tells the host's other starts which command has got the occurrence.
func (a *acquisition) noteStart(ctx context.Context, lock heldLock) {
	token := lock.(*holdfast.Grant).Token()
	if a.acquire.RetryFailed && a.record != nil && a.schedule.IsPrompt(a.began) {
		if attempt, _ := a.record.Attempt(token); attempt > 1 {
			a.checkRetry(ctx)
		}
	}
	a.startEntry(token.Number).write(a.schedule.fingerprint, os.Rename)
}

// checkRetry keeps a command from passing for the retry of another one that has failed. A start
// that began after the failure may be its repair.
func (a *acquisition) checkRetry(ctx context.Context) {
	look, err := a.look(ctx)
	if err != nil || look.Run == nil || look.Run.Previous == nil {
		return
	}
	failed := look.Run.Previous
	if failed.EndedAgo < a.host.now().Sub(a.began) && a.isDisplaced(ctx, failed) {
		a.stderr.Printf("job %q runs in place of another command of this host, which will not be repeated: %s\n%s",
			a.name, render.RunText(*failed), a.ownNameAdvice())
		a.reportDisplaced(ctx)
	}
}

// isDisplaced reports whether this host has started another command for the run that this start skips.
func (a *acquisition) isDisplaced(ctx context.Context, run *cluster.Run) bool {
	entry, own := a.startEntry(run.Grant), a.schedule.fingerprint
	first, found := entry.read()
	if run.Host == a.host.name && run.Outcome == cluster.RunRunning {
		giveUp := a.host.now().Add(entryDelay - run.StartedAgo)
		for !found && a.host.now().Before(giveUp) && a.host.sleep(ctx, entryPause) {
			first, found = entry.read()
		}
	}
	if first.command == "" && a.schedule.HasOtherSchedule(run, a.host.name, a.host.now()) {
		return true // the run is a program's, or its entry is out of sight
	}
	if !found { // another host has run it, so the first start that skips here stands in
		entry.write(own, os.Link)
		first, found = entry.read()
	}
	return found && first.differsFrom(own)
}

// checkDisplaced returns the result of a displaced start, or nil if the skip of v stands.
func (a *acquisition) checkDisplaced(ctx context.Context, v verdict) error {
	if a.schedule == nil || v.yieldsTo == nil || !a.isDisplaced(ctx, v.yieldsTo) {
		return nil
	}
	why := fmt.Sprintf("job %q was skipped, because this host has started another command for its occurrence: %s",
		a.name, render.RunText(*v.yieldsTo))
	if a.schedule.IsPrompt(a.began) {
		a.reportDisplaced(ctx)
		return exit.WithCode(a.conflictCode, fmt.Errorf("%s\n%s", why, a.ownNameAdvice()))
	}
	if a.terms().catchesUp(a.host.now(), v.yieldsTo) && !a.host.atTerminal {
		return nil
	}
	if v.yieldsTo.Outcome == cluster.RunSucceeded {
		why += "; " + a.advice().clear
	}
	return exit.WithCode(exit.Code(v.why), errors.New(why))
}

func (a *acquisition) reportDisplaced(ctx context.Context) {
	var err error
	if a.conn == nil {
		a.takeTurn(ctx)
		_, err = a.connect(ctx, backend.Settings{})
	}
	if err == nil {
		f := driver.StartFailure{Label: a.label, Host: a.host.name, Remember: a.acquire.Remember}
		err = a.schedule.ReportDisplaced(ctx, a.conn, f)
	}
	if err != nil {
		a.stderr.Printf("the failure to start was not recorded: %s", exit.Message(err))
	}
}

// ownNameAdvice says how different commands share a lock.
func (a *acquisition) ownNameAdvice() string {
	return "give each command a job of its own, around the shared lock: " +
		"holdfast run JOB --schedule CRON -- holdfast run " + output.ShellQuote(a.name) + " --wait 1h -- CMD"
}
