package cli

import (
	"slices"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
)

// unixOnly lists the commands that need a data directory or Unix process control.
// elect is missing because "elect --show" works everywhere; it checks for itself.
var unixOnly = []string{"serve", "dev", "restore", "recover", "run", "cron", "drill", "lab", "sim"}

// disableUnsupported makes the commands that cannot work on goos fail with an
// explanation. Their help stays available.
func disableUnsupported(root *cobra.Command, goos string) {
	if goos != "windows" {
		return
	}
	for _, cmd := range root.Commands() {
		if !slices.Contains(unixOnly, cmd.Name()) {
			continue
		}
		cmd.Short += " (not on Windows)"
		cmd.Args = func(*cobra.Command, []string) error {
			return exit.Usagef("%s is not supported on Windows; use Linux, macOS or WSL 2", cmd.Name())
		}
	}
}
