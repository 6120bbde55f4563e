package holder

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
)

// connectionFlags returns the flags that say how to reach the service, quoted for a shell.
func connectionFlags(cmd *cobra.Command) (words []string) {
	for _, name := range []string{"server", remote.DomainFlag, "ca", "cert", "key", remote.AuthTokenFlag} {
		if flags.Changed(cmd, name) {
			words = append(words, "--"+name, output.ShellQuote(flags.ValueOrEnv(cmd, name)))
		}
	}
	return words
}

// LockCommand returns a subcommand of "holdfast lock" for the job's lock and service, ready
// to be pasted into a shell.
func (j *Job) LockCommand(subcommand string, more ...string) string {
	return j.Command("lock "+subcommand, nil, more...)
}

// Command is lockCommand for any command, with flags that are already quoted.
func (j *Job) Command(path string, options []string, more ...string) string {
	var args []string
	dashed := false
	for _, arg := range append([]string{j.Name}, more...) {
		args = append(args, output.ShellQuote(arg))
		dashed = dashed || strings.HasPrefix(arg, "-")
	}
	words := slices.Concat(args, options, j.connection)
	if dashed {
		words = slices.Concat(options, j.connection, []string{"--"}, args)
	}
	return "holdfast " + path + " " + strings.Join(words, " ")
}

// SameEngine follows a command in place of the engine's address, which may contain a password.
func (j *Job) SameEngine() string {
	if j.Target.Engine == nil {
		return ""
	}
	return " (with the same --engine or " + flags.EnvEngine + ")"
}
