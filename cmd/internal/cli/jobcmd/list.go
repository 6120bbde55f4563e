package jobcmd

import (
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

func listCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list [PREFIX]",
		Short: "List jobs with their last outcome, failed keys and next due time",
		Long: `Lists the locks that have a schedule or runs, each with its newest three
failed keys. 'holdfast lock get NAME' shows more. -o json prints one object per line.
For a monitor, 'holdfast job check' exits with 1 if any job is unhealthy.

` + exit.Help,
		Args: flags.OptionalArg("PREFIX"),
	}
	var f cluster.JobFilter
	flags.AddBool(cmd.Flags(), &f.Declared, "declared", "list only jobs with a schedule")
	flags.AddBool(cmd.Flags(), &f.Unhealthy, "unhealthy", "list only jobs that are overdue, or have a missed occurrence or failed keys")
	format := flags.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return withJobs(cmd, args, f, func(jobs iter.Seq2[*cluster.Job, error]) error {
			_, err := list(cmd, jobs, *format, true)
			return err
		})
	}
	return cmd
}

// withJobs calls use with the jobs that match f and the optional prefix in args.
func withJobs(cmd *cobra.Command, args []string, f cluster.JobFilter, use func(iter.Seq2[*cluster.Job, error]) error) error {
	if len(args) == 1 && args[0] != "" {
		f.Prefix = args[0]
		if err := flags.CheckLockName(f.Prefix); err != nil {
			return err
		}
	}
	return backend.WithOperator(cmd, func(o backend.Operator) error { return use(o.Jobs(cmd.Context(), f)) })
}

// list prints jobs, and returns their number. emptyTable asks for the heading even without any.
func list(cmd *cobra.Command, jobs iter.Seq2[*cluster.Job, error], format string, emptyTable bool) (n int, _ error) {
	var rows [][]string
	var withoutKeys []string
	overdue := false
	undeclared := false
	for j, err := range jobs {
		if err != nil {
			return n, err
		}
		n++
		if format != flags.FormatJSON {
			rows = append(rows, row(j))
			undeclared = undeclared || j.Schedule == nil && !j.Retired
			overdue = overdue || j.Overdue
			if j.Overdue && render.NeverRan(j) {
				withoutKeys = append(withoutKeys, j.Name)
			}
		} else if err := output.JSON(cmd.OutOrStdout(), render.ToJobJSON(j)); err != nil {
			return n, err
		}
	}
	if format == flags.FormatJSON || n == 0 && !emptyTable {
		return n, nil
	}
	err := output.Table(cmd.OutOrStdout(), []string{"NAME", "STATE", "LAST RUN", "FAILED KEYS", "NEXT DUE", "SCHEDULE"}, rows)
	if len(withoutKeys) > 0 {
		fmt.Fprintln(cmd.ErrOrStderr(), "These overdue jobs have never run with --schedule or --once-for, and other uses of their locks do not count:", render.LockNames(withoutKeys))
	} else if overdue {
		fmt.Fprintln(cmd.ErrOrStderr(), "Only runs with --schedule or --once-for count for an overdue job.")
	}
	if undeclared {
		fmt.Fprintln(cmd.ErrOrStderr(), "An undeclared job can stop without an alert. To declare it:", render.DeclareAdvice)
	}
	return n, err
}

func row(j *cluster.Job) []string {
	last, failed, due := "-", "-", "-"
	if render.NeverRan(j) {
		last = "none with a key"
	}
	if r := j.LastRun; r != nil {
		last = output.Printable(r.Outcome) + " " + output.Ago(&r.EndedAgo)
	} else if !j.Succeeded.IsZero() {
		last = "succeeded " + output.Ago(new(time.Since(j.Succeeded)))
	}
	var keys []string
	for _, r := range j.FailedKeys {
		keys = append(keys, output.Quote(r.Key))
	}
	if len(keys) < j.FailedKeyCount {
		keys = append(keys, "…")
	}
	if len(keys) > 0 {
		failed = fmt.Sprintf("%d: %s", j.FailedKeyCount, strings.Join(keys, ", "))
	}
	if !j.NextDue.IsZero() {
		due = render.DueTime(j.NextDue)
	} else if !j.Deadline.IsZero() {
		due = "by " + render.DueTime(j.Deadline) + " (estimate)"
	}
	return []string{output.Quote(j.Name), render.JobState(j), last, failed, due, render.ScheduleText(j.Schedule)}
}
