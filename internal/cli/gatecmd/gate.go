// Package gatecmd implements "holdfast gate".
package gatecmd

import (
	"github.com/spf13/cobra"

	"holdfast/internal/cli/flags"
)

// New returns the gate command.
func New() *cobra.Command {
	return flags.Group("gate", "Look at the gates of resources, and move one to another lock service",
		gateHTTPCmd(), gateMoveCmd(), gateShowCmd(), gateSQLCmd())
}
