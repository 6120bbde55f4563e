package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/buildinfo"
	"holdfast/cmd/internal/cli/flags"
)

func versionCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "version", Short: "Print the version of this binary", Args: flags.ExactArgs()}
	format := flags.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		v := buildinfo.Read()
		return flags.PrintResult(cmd, *format, v, fmt.Sprint(v))
	}
	return cmd
}
