package runcmd

import (
	"errors"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/internal/input"
)

const leftoversFlag = "allow-leftovers"

// errLeftovers fails a command that has exited with 0 before its background work was done.
var errLeftovers = errors.New("processes that outlived the command were terminated, so its work may be incomplete\n" +
	"make the command wait for them; if they are only helpers, such as a tunnel, pass --" + leftoversFlag + " or set " + flags.EnvName(leftoversFlag) + "=1")

// allowsLeftovers reads the flag or its variable. The variable also suits a crontab that is shared
// with hosts whose release lacks the flag.
func allowsLeftovers(cmd *cobra.Command) (bool, error) {
	text := flags.ValueOrEnv(cmd, leftoversFlag)
	if text == "" {
		return false, nil
	}
	allows, err := input.Bool(text)
	if err != nil {
		return false, exit.Usagef("%s: %w", flags.EnvName(leftoversFlag), err)
	}
	return allows, nil
}
