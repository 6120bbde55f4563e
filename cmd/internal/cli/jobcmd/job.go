// Package jobcmd implements "holdfast job".
package jobcmd

import (
	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/remote"
)

// New returns the job command.
func New() *cobra.Command {
	cmd := flags.Group("job", "Declare schedules, and find failed and overdue jobs", setCmd(), listCmd(), checkCmd(), retireCmd(), dismissCmd())
	for _, sub := range cmd.Commands() {
		backend.AddDatabaseFlag(sub)
	}
	cmd.AddCommand(clearCmd())
	remote.AddServerFlags(cmd)
	return cmd
}

// operate completes an operator's command. check validates the command line before any
// server is contacted. do returns the result as text and for JSON.
func operate(cmd *cobra.Command, check func(args []string) error, do func(backend.Operator, []string) (string, any, error)) *cobra.Command {
	format := flags.AddOutput(cmd)
	remote.AddOperatorFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := check(args); err != nil {
			return err
		}
		return backend.WithOperator(cmd, func(client backend.Operator) error {
			text, result, err := do(client, args)
			if err != nil {
				return err
			}
			return flags.PrintResult(cmd, *format, result, text)
		})
	}
	return cmd
}
