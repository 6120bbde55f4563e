package cli

import (
	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/interrupt"
)

// idleCmd keeps the Helm chart's admin pod running. The image has no other program that could.
func idleCmd() *cobra.Command {
	return &cobra.Command{
		Use:    "idle",
		Short:  "Wait for a signal (internal)",
		Hidden: true,
		Args:   flags.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, _, stop := interrupt.Notify(cmd.Context())
			defer stop()
			<-ctx.Done()
			return nil
		},
	}
}
