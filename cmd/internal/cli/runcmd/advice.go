package runcmd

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

// lockCommand returns a subcommand of "holdfast lock" for the job's lock and service, ready
// to be pasted into a shell.
func (j *job) lockCommand(subcommand string, more ...string) string {
	return j.command("lock "+subcommand, nil, more...)
}

// command is lockCommand for any command, with flags that are already quoted.
func (j *job) command(path string, options []string, more ...string) string {
	var args []string
	dashed := false
	for _, arg := range append([]string{j.name}, more...) {
		args = append(args, output.ShellQuote(arg))
		dashed = dashed || strings.HasPrefix(arg, "-")
	}
	words := slices.Concat(args, options, j.connection)
	if dashed {
		words = slices.Concat(options, j.connection, []string{"--"}, args)
	}
	return "holdfast " + path + " " + strings.Join(words, " ")
}

// advice has the sentences that tell an operator what to do about a lock.
type advice struct {
	inspect       string // "" on an engine
	reopen, clear string
}

func (a *acquisition) advice() advice {
	sentences := advice{
		reopen: "an operator can open it now with: " + a.lockCommand("reopen"),
		clear:  "an operator can allow another run with: " + a.lockCommand("clear-run", a.acquire.OnceFor) + a.sameEngine(),
	}
	if a.sameEngine() == "" {
		sentences.inspect = "see: " + a.lockCommand("get")
	}
	return sentences
}

// sameEngine follows a command in place of the engine's address, which may contain a password.
func (j *job) sameEngine() string {
	if j.target.Engine == nil {
		return ""
	}
	return " (with the same --engine or " + flags.EnvEngine + ")"
}
