package jobcmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

func listCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list [PREFIX]",
		Short: "List jobs with their last outcome, failed keys and next due time",
		Long: `Lists the locks that have a schedule or runs, each with its newest three
failed keys. 'holdfast lock get NAME' shows more. -o json prints one object per line.

` + exit.Help,
		Args: flags.OptionalArg("PREFIX"),
	}
	var f cluster.JobFilter
	flags.AddBool(cmd.Flags(), &f.Declared, "declared", "list only jobs with a schedule")
	flags.AddBool(cmd.Flags(), &f.Unhealthy, "unhealthy", "list only jobs that are overdue, or have a missed occurrence or failed keys")
	format := flags.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 1 && args[0] != "" {
			f.Prefix = args[0]
			if err := flags.CheckLockName(f.Prefix); err != nil {
				return err
			}
		}
		return remote.WithClient(cmd, func(c *cluster.Client) error { return list(cmd, c, f, *format) })
	}
	return cmd
}

func list(cmd *cobra.Command, client *cluster.Client, f cluster.JobFilter, format string) error {
	var rows [][]string
	var withoutKeys []string
	overdue := false
	undeclared := false
	for j, err := range client.Jobs(cmd.Context(), f) {
		if err != nil {
			return err
		}
		if format != flags.FormatJSON {
			rows = append(rows, row(j))
			undeclared = undeclared || j.Schedule == nil && !j.Retired
			overdue = overdue || j.Overdue
			if j.Overdue && render.NeverRan(j) {
				withoutKeys = append(withoutKeys, j.Name)
			}
		} else if err := output.JSON(cmd.OutOrStdout(), render.ToJobJSON(j)); err != nil {
			return err
		}
	}
	if format == flags.FormatJSON {
		return nil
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
	return err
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
