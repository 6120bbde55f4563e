package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/buildinfo"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
)

func versionCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "version", Short: "Print the version of this binary", Args: flags.ExactArgs()}
	format := flags.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		v := buildinfo.Read()
		if *format == flags.FormatJSON {
			return output.JSON(cmd.OutOrStdout(), v)
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), v)
		return err
	}
	return cmd
}
