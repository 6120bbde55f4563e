// Package lockcmd implements "holdfast lock".
package lockcmd

import (
	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/remote"
)

// New returns the lock command, with more subcommands besides its own.
func New(more ...*cobra.Command) *cobra.Command {
	cmd := flags.Group("lock", "Inspect, hold, revoke and reopen locks", lockListCmd(), lockGetCmd(), lockQueuesCmd(), lockWatchCmd(), lockRevokeCmd(), lockReopenCmd(),
		lockCheckCmd(), lockClearRunCmd())
	for _, sub := range cmd.Commands() {
		if flags.Lookup(sub, "engine") == nil {
			sub.PreRunE = remote.RefuseEngine
		}
	}
	cmd.AddCommand(more...)
	remote.AddServerFlags(cmd)
	return cmd
}
