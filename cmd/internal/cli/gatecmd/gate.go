// Package gatecmd implements "holdfast gate".
package gatecmd

import (
	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/flags"
)

// New returns the gate command.
func New() *cobra.Command {
	return flags.Group("gate", "Create, arm, inspect, move and prune the gates of resources",
		armCmd(), gateHTTPCmd(), initCmd(), gateMoveCmd(), pruneCmd(), pruneFilesCmd(), gateShowCmd(), gateSQLCmd())
}
