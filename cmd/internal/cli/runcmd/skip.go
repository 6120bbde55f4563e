package runcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

// runsSearched is how many of a lock's newest runs an engine is asked for.
const runsSearched = 8

// recentRuns returns the lock's newest runs.
func (a *acquisition) recentRuns(ctx context.Context) ([]cluster.Run, error) {
	if a.conn != nil {
		return a.conn.Runs.Newest(ctx, a.name, runsSearched)
	}
	l, err := a.client.Get(ctx, a.name, cluster.GetOptions{QueueLimit: 1})
	if remote.IsNotFound(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return l.Runs, nil
}

// skipped is the error of a run that leaves the work to another. With exit code 0 it
// prints nothing, because cron mails any output.
func (a *acquisition) skipped(why error) error {
	if a.conflictCode == exit.OK {
		why = exit.ErrSilent
	}
	return exit.WithCode(a.conflictCode, why)
}

// keyUsed is the error of a run whose key has run, or is running.
func (a *acquisition) keyUsed(run *cluster.Run) error {
	refusal := fmt.Sprintf("lock %q is closed for this key: %s", a.name, render.RunText(*run))
	switch {
	case run.Outcome == cluster.RunRunning:
		return a.skipped(errors.New(refusal))
	case run.Outcome == cluster.RunSucceeded && a.schedule != nil:
		return exit.WithCode(exit.OK, exit.ErrSilent)
	case run.Outcome == cluster.RunSucceeded:
		return a.skipped(fmt.Errorf("%s; %s", refusal, a.clearAdvice()))
	}
	why := fmt.Errorf("%s; to repeat it, add --retry-failed", refusal)
	if run.Outcome == cluster.RunFailed && a.schedule == nil {
		return a.skipped(why)
	}
	// Silence means success under a schedule, and nobody else reports a lost run.
	return exit.WithCode(a.conflictCode, why)
}

// lockBusy is the error of a run that did not get its lock. That is a skip only if it has no key,
// or if its own key is what keeps the lock busy. Any other holder does different work.
func (a *acquisition) lockBusy(why error) error {
	key := a.acquire.OnceFor
	if key == "" {
		return a.skipped(why)
	}
	ctx, cancel := context.WithTimeout(context.Background(), remote.CallTimeout)
	defer cancel()
	recent, _ := a.recentRuns(ctx) // without them, the key is not known to have run
	own := slices.IndexFunc(recent, func(r cluster.Run) bool { return r.Key == key })
	switch {
	case own < 0:
	case recent[own].Outcome == cluster.RunRunning:
		return a.skipped(fmt.Errorf("%w; %s", why, render.RunText(recent[own])))
	case recent[own].Outcome == cluster.RunSucceeded:
		return a.keyUsed(&recent[own])
	}
	if a.schedule != nil && own < 0 {
		a.reportStartFailure(ctx, "its lock was held for other work")
	}
	return exit.WithCode(a.notRunCode(), fmt.Errorf("%w; key %q was not run, because the lock was busy with other work", why, key))
}

// notRunCode is the exit code of a run whose work nobody has done. Scripts with --once-for rely on
// --conflict-exit-code for that case too, but an occurrence without a run is never a success.
func (a *acquisition) notRunCode() int {
	if a.schedule != nil && a.conflictCode == exit.OK {
		return exit.Conflict
	}
	return a.conflictCode
}
