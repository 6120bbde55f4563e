package flags

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/text/unicode/norm"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
	"holdfast/fence"
	"holdfast/internal/base/input"
	"holdfast/internal/wire"
)

// CheckAddress accepts host:port. Port 0 is for listening only.
func CheckAddress(addr string, listen bool) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || strings.ContainsFunc(host, func(r rune) bool { return output.IsControl(r) || r == ' ' || r == '/' || r == '=' }) {
		return fmt.Errorf("%s is not an address: want host:port, such as 127.0.0.1:7433 or [::1]:7433", input.Quote(addr))
	}
	lowest := 1
	if listen {
		lowest = 0
	} else if host == "" {
		return fmt.Errorf("%q has no host: want host:port, such as 127.0.0.1:7433", addr)
	}
	n, err := strconv.Atoi(port)
	if err != nil || n < lowest || n > 65535 {
		return fmt.Errorf("%q: port %q is not allowed: want %d to 65535", addr, port, lowest)
	}
	return nil
}

// CheckLockName refuses a name that no lock can have.
func CheckLockName(name string) error { return checkName("lock name", name, fence.MaxLockName) }

// CheckRunKey refuses a key that no run of --once-for can have.
func CheckRunKey(key string) error { return checkName("key", key, wire.MaxRunKey) }

// checkName applies the rules of lock names to a text of at most limit bytes.
func checkName(what, name string, limit int) error {
	rule := fmt.Sprintf("want 1 to %d bytes of UTF-8 in Unicode normal form C (NFC), without control characters", limit)
	switch err := fence.ValidateLockName(name); {
	case name == "":
		return exit.Usagef("%s is empty: %s", what, rule)
	case len(name) > limit:
		return exit.Usagef("%s has %d bytes: %s", what, len(name), rule)
	case err != nil:
		return exit.Usagef("%s %s: %s", what, strings.TrimPrefix(err.Error(), fence.ErrMalformed.Error()+": lock name "), rule)
	case !norm.NFC.IsNormalString(name):
		return exit.Usagef("%s %s is not in normal form C: write it as %s; %s", what, strconv.QuoteToASCII(name), strconv.QuoteToASCII(norm.NFC.String(name)), rule)
	}
	return nil
}

// ExactArgs requires one argument for each name.
func ExactArgs(names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == len(names) {
			return nil
		}
		want := "no arguments"
		if len(names) > 0 {
			want = "exactly: " + strings.Join(names, " ")
		}
		noun := "arguments"
		if len(args) == 1 {
			noun = "argument"
		}
		return exit.Usagef("%s got %d %s, want %s; see '%s --help'", cmd.CommandPath(), len(args), noun, want, cmd.CommandPath())
	}
}

// MissingDash is the error for a name and a command that have no "--" between them.
func MissingDash(cmd *cobra.Command, args []string) error {
	given, tookDash := "", ""
	cmd.Flags().Visit(func(f *pflag.Flag) {
		given = " [the same flags]" // their values may be secret, and advice without them would run unguarded
		if strings.Trim(f.Value.String(), "[]") == "--" {
			tookDash = f.Name
		}
	})
	if tookDash != "" {
		return exit.Usagef("--%s has no value; if a variable should supply it, set it and quote it", tookDash)
	}
	own, command := args[0], strings.Join(args[ownArgs(cmd):], " ")
	for _, arg := range args[1:ownArgs(cmd)] {
		own += " " + output.ShellQuote(arg)
	}
	return exit.Usagef("put '--' before the command: %s %s%s -- %s",
		cmd.CommandPath(), output.Printable(own), given, output.Printable(command))
}

// OptionalArg accepts one argument or none.
func OptionalArg(name string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		return ExactArgs("["+name+"]")(cmd, args)
	}
}

// Group is a command that only has subcommands.
func Group(use, short string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Args: cobra.ArbitraryArgs, RunE: RequireSubcommand}
	cmd.Flags().SetInterspersed(false) // report an unknown subcommand before its flags
	cmd.AddCommand(subs...)
	return cmd
}

// RequireSubcommand returns the usage error for a missing or unknown subcommand.
func RequireSubcommand(cmd *cobra.Command, args []string) error {
	var names []string
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	if len(args) == 0 {
		return exit.Usagef("%s needs a subcommand: %s; see '%s --help'", cmd.CommandPath(), strings.Join(names, ", "), cmd.CommandPath())
	}
	advice := "available commands: " + strings.Join(names, ", ")
	if similar := suggest(cmd, args[0]); len(similar) > 0 {
		advice = "did you mean " + strings.Join(similar, " or ") + "?"
	}
	if meansUnlock(cmd, args[0]) {
		advice = "to end a hold of your own, use: holdfast lock release --handle FILE\n" + RevokeAdvice(lockNameIn(args[1:]))
	}
	return exit.Usagef("unknown command %s for %s; %s", input.Quote(args[0]), cmd.CommandPath(), advice)
}

// meansUnlock reports whether an unknown subcommand of cmd is an attempt to free a lock.
func meansUnlock(cmd *cobra.Command, typed string) bool {
	verbs := []string{"unlock", "force-unlock", "release", "revoke", "break"}
	if cmd.Name() == "lock" {
		verbs = append(verbs, "delete", "del", "remove", "rm")
	} else if cmd.HasParent() {
		return false
	}
	return slices.Contains(verbs, input.Fold(typed))
}

// lockNameIn returns the first argument, or a placeholder. After a flag, any argument may be a secret.
func lockNameIn(args []string) string {
	if len(args) == 0 || strings.HasPrefix(args[0], "-") {
		return "NAME"
	}
	return args[0]
}

// RevokeAdvice gives both steps that take a lock from its holder.
func RevokeAdvice(name string) string {
	return fmt.Sprintf("to take a lock from its holder, find the grant's number N with: holdfast lock get %[1]s\n"+
		"then use: holdfast lock revoke %[1]s --token N", output.ShellQuote(name))
}

// commandSynonyms maps the verbs of other tools to commands.
var commandSynonyms = map[string]string{"ls": "list", "set": "put", "rm": "delete", "del": "delete", "start": "serve", "members": "status"}

// groupSynonyms maps verbs to the command that they mean in one group.
var groupSynonyms = map[string]string{
	"job delete": "retire", "job remove": "retire", "job add": "set", "job create": "set",
	"session delete": "end", "session remove": "end",
	"cluster delete": "remove", "value remove": "delete",
}

// suggest prefers commands of that name in any group to similar names in cmd's group.
func suggest(cmd *cobra.Command, typed string) []string {
	name := input.Fold(typed)
	if meant, ok := groupSynonyms[cmd.Name()+" "+cmp.Or(commandSynonyms[name], name)]; ok {
		name = meant
	}
	exact := func(c *cobra.Command) bool { return c.Name() == name || c.Name() == commandSynonyms[name] }
	for _, scope := range []*cobra.Command{cmd, cmd.Root()} {
		if found := findCommands(scope, exact); len(found) > 0 {
			return found
		}
	}
	return findCommands(cmd, func(c *cobra.Command) bool { return input.Similar(name, c.Name()) })
}

func findCommands(parent *cobra.Command, match func(*cobra.Command) bool) (paths []string) {
	for _, sub := range parent.Commands() {
		if sub.IsAvailableCommand() && match(sub) {
			paths = append(paths, "'"+sub.CommandPath()+"'")
		}
		paths = append(paths, findCommands(sub, match)...)
	}
	return paths
}
