package jobcmd

import (
	"fmt"
	"iter"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/engine/cluster"
)

const checkHelp = `Tells a monitor whether any job is overdue, or has a missed occurrence or failed
keys. It lists those jobs as 'holdfast job list --unhealthy' does. If all jobs
are healthy it prints nothing, so cron can run it too.

Exit codes:
  0        no job is unhealthy
  1        a job is unhealthy, or the check failed; see stderr
  64       invalid flags or arguments
  69       the server or database is not reachable`

func checkCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check [PREFIX]",
		Short: "Exit with 1 if any job is unhealthy",
		Long:  checkHelp,
		Args:  flags.OptionalArg("PREFIX"),
	}
	format := flags.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := withJobs(cmd, args, cluster.JobFilter{Unhealthy: true}, func(jobs iter.Seq2[*cluster.Job, error]) error {
			n, err := list(cmd, jobs, *format, false)
			if err != nil || n == 0 {
				return err
			}
			return fmt.Errorf("unhealthy jobs: %d", n)
		})
		if err != nil {
			return err
		}
		return warnOfNoJobs(cmd, args)
	}
	return cmd
}

// warnOfNoJobs keeps a mistyped prefix or address from passing for a healthy fleet.
func warnOfNoJobs(cmd *cobra.Command, args []string) error {
	return withJobs(cmd, args, cluster.JobFilter{}, func(jobs iter.Seq2[*cluster.Job, error]) error {
		for _, err := range jobs {
			return err
		}
		diag.Printer(cmd)("warning: no job was found to check; verify the address and any prefix")
		return nil
	})
}
