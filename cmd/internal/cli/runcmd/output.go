package runcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/fence"
	"holdfast/gate/filegate"
)

// An outputFile is the file of --output.
type outputFile struct {
	path string
	gate *filegate.Gate
	// watch returns a function that reports whether the file has since been written directly.
	watch func(fence.Token) func(context.Context) bool
}

// openOutput validates --output, and adds the file's gate to those that are armed.
func (r *runRequest) openOutput(ctx context.Context, f *runFlags) error {
	if len(f.output) == 0 {
		return nil
	}
	path := f.output[0]
	switch {
	case len(f.output) > 1:
		return exit.Usagef("--output can be given only once")
	case path == "" || strings.HasSuffix(path, "/") || strings.Contains(path, "://"):
		return exit.Usagef("--output needs the name of a local file")
	case path == flags.FormatJSON || path == flags.FormatText || strings.HasPrefix(path, "-"):
		// Other commands take a format here, and an unset variable makes the next flag the value.
		return exit.Usagef("--output needs the name of a file; if that is %s, put ./ before it", output.Quote(path))
	case f.shared || f.limit > 1:
		return exit.Usagef("--output cannot be combined with --shared or --limit: the holders would overwrite each other")
	case !r.Service.Traits().Fenced:
		return exit.Usagef("--output: %s has no fencing tokens, so a stale write cannot be rejected", r.Service.Traits().Name)
	}
	named, err := gateopen.CreateFile(ctx, path, r.Name)
	if err != nil {
		return exit.WithCode(exit.Failure, fmt.Errorf("--output %s: %w; nothing was acquired", output.Printable(path), err))
	}
	r.Gates = append(r.Gates, named)
	r.output = &outputFile{path, named.Gate.(*filegate.Gate), named.Watch}
	return nil
}

var errCommandFailed = errors.New("the command failed")

// executeAndPublish is execute, with the command's standard output in the file of --output,
// if any. The error is a failure of the run that the command's result does not show.
func (r *runRequest) executeAndPublish(lock holder.Lock, c supervise.Command) (supervise.Result, error) {
	c.AllowsLeftovers = r.allowsLeftovers
	c.LetsFinish = r.letsFinish
	execute := func() supervise.Result {
		end := r.confirmAndExecute(lock, c)
		end.CutShort = end.CutShort && !r.allowsLeftovers
		return end
	}
	if r.output == nil {
		end := execute()
		err := r.checkFinished(end)
		if err != nil {
			end.Code = exit.Code(err)
		}
		return end, err
	}
	var end supervise.Result
	executed := false
	token := lock.(*holdfast.Grant).Token()
	writtenDirectly := r.output.watch(token)
	err := r.output.gate.Replace(lock.Context(), token, func(ctx context.Context, w io.Writer) error {
		stdout, err := startCapture(w)
		if err != nil {
			return err
		}
		c.Stdout = stdout.writeEnd
		end, executed = execute(), true
		if err := checkComplete(end, stdout.finish(r.Grace)); err != nil {
			return err
		}
		if lock.Deadline() <= 0 { // after a pause, the context may not be canceled yet
			return holdfast.ErrLost
		}
		if writtenDirectly(ctx) {
			return errors.New("it was written directly during the run, and that content would be lost; make the command print to standard output instead")
		}
		return nil
	})
	switch {
	case err == nil || errors.Is(err, errCommandFailed):
		return end, nil
	case !executed:
		err = fmt.Errorf("--output %s: %w; %s", output.Printable(r.output.path), err, holder.NotStarted)
		return supervise.Result{Err: err, Lost: context.Cause(lock.Context())}, nil
	}
	err = r.output.explain(lock, err)
	end.Code = exit.Code(err)
	return end, err
}

// checkComplete returns nil if the captured output is the whole result of a successful command.
func checkComplete(end supervise.Result, captureErr error) error {
	switch {
	case end.Err != nil || end.Lost != nil:
		return errCommandFailed
	case captureErr != nil && !errors.Is(captureErr, errStillOpen):
		return captureErr // if the command failed too, the closed pipe is the likely cause
	case end.Code != 0:
		return errCommandFailed
	case end.Signal != 0:
		return fmt.Errorf("the command was sent %s, so its output may be incomplete", output.SignalName(end.Signal))
	case end.CutShort:
		return errLeftovers
	}
	return captureErr
}

// explain adds the state of the file and the exit code to the error of a publication.
func (o *outputFile) explain(lock holder.Lock, err error) error {
	path, lost := output.Printable(o.path), context.Cause(lock.Context())
	switch {
	case errors.Is(err, filegate.ErrOutcomeUnknown):
		return exit.WithCode(exit.Failure, fmt.Errorf("--output %s: %w", path, err))
	case lost != nil || errors.Is(err, holdfast.ErrLost) || fence.KindOf(err) == fence.KindStale:
		cause := exit.LossCause(cmp.Or(lost, err))
		return exit.WithCode(exit.Lost, fmt.Errorf("%s was not replaced, because lock %q was lost: %w; %s", path, lock.Lock(), cause, holder.TokenText(lock)))
	}
	return exit.WithCode(exit.Failure, fmt.Errorf("%s was not replaced: %w", path, err))
}
