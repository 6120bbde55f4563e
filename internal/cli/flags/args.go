package flags

import (
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/text/unicode/norm"

	"holdfast/fence"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/output"
)

// CheckAddress accepts host:port. Port 0 is for listening only.
func CheckAddress(addr string, listen bool) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || strings.ContainsFunc(host, func(r rune) bool { return output.IsControl(r) || r == ' ' || r == '/' }) {
		return fmt.Errorf("%q is not an address: want host:port, such as 127.0.0.1:7433 or [::1]:7433", addr)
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
func CheckLockName(name string) error {
	rule := fmt.Sprintf("want 1 to %d bytes of UTF-8 in Unicode normal form C (NFC), without control characters", fence.MaxLockName)
	switch err := fence.ValidateLockName(name); {
	case name == "":
		return exit.Usagef("lock name is empty: %s", rule)
	case len(name) > fence.MaxLockName:
		return exit.Usagef("lock name has %d bytes: %s", len(name), rule)
	case err != nil:
		return exit.Usagef("%s: %s", strings.TrimPrefix(err.Error(), fence.ErrMalformed.Error()+": "), rule)
	case !norm.NFC.IsNormalString(name):
		return exit.Usagef("lock name %s is not in normal form C: write it as %s; %s", strconv.QuoteToASCII(name), strconv.QuoteToASCII(norm.NFC.String(name)), rule)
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

// Group is a command that only has subcommands.
func Group(use, short string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Args: cobra.ArbitraryArgs, RunE: RequireSubcommand}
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
	return exit.Usagef("%s has no subcommand %q; there are: %s", cmd.CommandPath(), args[0], strings.Join(names, ", "))
}
