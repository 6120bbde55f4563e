package lockcmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

// printRuns shows the runs of a job, if the lock has any.
func printRuns(p *output.Page, l *cluster.Lock) {
	if l.RunCount == 0 {
		return
	}
	success := "none is remembered"
	if l.LastSuccess != nil {
		success = render.RunText(*l.LastSuccess)
	}
	p.Line("last success", success)
	if l.ForgottenEarly > 0 {
		p.Line("warning", fmt.Sprintf("keys forgotten early, because there were too many: %d; they can run again", l.ForgottenEarly))
	}
	p.Line("runs", output.Number(uint64(l.RunCount)))
	for _, r := range l.Runs {
		p.Line("  "+output.Printable(r.Outcome), render.RunText(r))
		for before := r.Previous; before != nil; before = before.Previous {
			p.Line("    earlier", render.RunText(*before))
		}
	}
	if rest := l.RunCount - len(l.Runs); rest > 0 {
		p.Line("  …", fmt.Sprintf("and %d more", rest))
	}
}

type checkJSON struct {
	Lock        string          `json:"lock"`
	OK          bool            `json:"ok"`
	LastSuccess *render.RunJSON `json:"last_success"` // null if none is remembered
}

// checkSuccess fails unless a job has succeeded within the given time.
func checkSuccess(cmd *cobra.Command, name string, within time.Duration, format string) error {
	if err := flags.CheckLockName(name); err != nil {
		return err
	}
	if within == 0 {
		return exit.Usagef("--succeeded-within is missing: give the greatest acceptable age, such as 26h; " +
			"to look for stuck locks, omit the name or use --prefix")
	}
	l, err := getJob(cmd, name)
	if err != nil {
		return err
	}
	verdict := judge(l, within)
	if w := cmd.OutOrStdout(); format == flags.FormatJSON {
		err = output.JSON(w, checkJSON{l.Name, verdict == nil, render.ToLockJSON(l, remote.DefaultServer).LastSuccess})
	} else if verdict == nil {
		_, err = fmt.Fprintf(w, "job %q: %s\n", l.Name, render.RunText(*l.LastSuccess))
	}
	if err != nil {
		return err
	}
	return verdict
}

// getJob reads a lock with its runs. A lock that does not exist has none.
func getJob(cmd *cobra.Command, name string) (l *cluster.Lock, err error) {
	err = backend.CallOperator(cmd, func(ctx context.Context, client backend.Operator) (err error) {
		l, err = client.Get(ctx, name, cluster.GetOptions{QueueLimit: 1})
		return err
	})
	if remote.IsNotFound(err) {
		return &cluster.Lock{Name: name}, nil
	}
	return l, err
}

// judge returns nil if the job has succeeded within the given time, or else what it did.
func judge(l *cluster.Lock, within time.Duration) error {
	if l.LastSuccess != nil && l.LastSuccess.EndedAgo <= within {
		return nil
	}
	why := "no success is remembered"
	if l.LastSuccess != nil {
		why = render.RunText(*l.LastSuccess)
	}
	if len(l.Runs) == 0 {
		why = "no run with --once-for or --schedule is remembered"
	} else if l.Runs[0].Outcome != cluster.RunSucceeded {
		why += "; last run: " + render.RunText(l.Runs[0])
	}
	return fmt.Errorf("job %q has not succeeded within %v: %s", l.Name, within, why)
}

const clearRunHelp = `Forgets the run of one --once-for key, so that the key can run again. Only
operators may do this, and 'holdfast audit' shows it. A key that is running cannot
be cleared. To repeat a run that failed, --retry-failed is enough.

`

type clearedJSON struct {
	Lock string         `json:"lock"`
	Run  render.RunJSON `json:"run"`
}

func lockClearRunCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "clear-run NAME KEY",
		Short: "Forget one run of a job, so that its key can run again",
		Long:  clearRunHelp + exit.HelpFor("the key is not remembered"),
		Args:  flags.ExactArgs("NAME", "KEY"),
	}
	format := flags.AddOutput(cmd)
	backend.AddDatabaseFlag(cmd)
	remote.AddOperatorFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name, key := args[0], args[1]
		if err := cmp.Or(flags.CheckLockName(name), flags.CheckRunKey(key)); err != nil {
			return err
		}
		run, err := clearRun(cmd, name, key)
		if err != nil {
			return err
		}
		text := fmt.Sprintf("cleared from lock %s: %s", output.Quote(name), render.RunText(*run))
		return flags.PrintResult(cmd, *format, clearedJSON{name, render.ToRunJSON(*run)}, text)
	}
	return cmd
}

func clearRun(cmd *cobra.Command, name, key string) (run *cluster.Run, err error) {
	err = backend.CallOperator(cmd, func(ctx context.Context, client backend.Operator) (err error) {
		run, err = client.ClearRun(ctx, name, key, remote.OperatorName())
		return err
	})
	return run, err
}
