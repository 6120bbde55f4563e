package runcmd

import (
	"errors"
	"fmt"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/supervise"
)

const (
	leftoversFlag = "allow-leftovers"
	letFinishFlag = "let-finish"
)

// errLeftovers fails a command that has exited with 0 before its background work was done.
var errLeftovers = errors.New("processes that outlived the command were terminated, so its work may be incomplete\n" +
	"make the command wait for them, or start it with 'setsid -w' if they must go on without the lock; " +
	"if they are only helpers that may be ended, such as a tunnel, pass --" + leftoversFlag +
	" or set " + flags.EnvName(leftoversFlag) + "=1")

// checkFinished returns an error if a command has exited with 0, but may not have done its work.
func (r *runRequest) checkFinished(end supervise.Result) error {
	// A success would keep every other host from doing the work.
	hasOutcome := r.Acquire.OnceFor != "" || r.Acquire.RetryFailed
	switch {
	case end.Code != 0 || end.Lost != nil || end.Err != nil:
		return nil
	case hasOutcome && supervise.IsTermination(end.Signal):
		advice := ""
		if !r.letsFinish {
			advice = "\nif the job always has time to finish, withhold the first signal with --" + letFinishFlag
		}
		return exit.WithCode(exit.Signal+int(end.Signal), fmt.Errorf(
			"the command was sent %s, so its work may be incomplete, and the run counts as failed%s",
			output.SignalName(end.Signal), advice))
	case end.CutShort:
		return exit.WithCode(exit.Failure, errLeftovers)
	}
	return nil
}
