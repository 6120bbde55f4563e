//go:build integration

package cli_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli"
	"holdfast/internal/testkit/testutil"
)

var (
	fencedBlock = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```")
	codeSpan    = regexp.MustCompile("`([^`]+)`")
	// shellText matches quoted strings and comments.
	shellText = regexp.MustCompile(`'[^'\n]*'|"[^"\n]*"|(?m:(?:^| )#.*)`)
	// invocation captures the arguments, up to the end of the command.
	invocation = regexp.MustCompile(`(?m)(?:^ *|[(|;&] *|\b(?:sudo|exec) |=\S* |/bin/)holdfast ([^\n|;&)]*)`)
	subcommand = regexp.MustCompile(`^[a-z][a-z-]*$`)
)

// commandsOf returns the arguments of each holdfast command in a page's shell blocks and code spans.
func commandsOf(page string) (commands [][]string) {
	var code []string
	for _, m := range fencedBlock.FindAllStringSubmatch(page, -1) {
		if m[1] == "sh" {
			code = append(code, strings.ReplaceAll(m[2], "\\\n", " "))
		}
	}
	for _, m := range codeSpan.FindAllStringSubmatch(fencedBlock.ReplaceAllString(page, ""), -1) {
		code = append(code, strings.ReplaceAll(m[1], "\n", " "))
	}
	for _, m := range invocation.FindAllStringSubmatch(shellText.ReplaceAllString(strings.Join(code, "\n"), " TEXT"), -1) {
		commands = append(commands, strings.Fields(m[1]))
	}
	return commands
}

// checkNames requires the subcommands and long flags of a command line to exist. Its values may be placeholders.
func checkNames(cmd *cobra.Command, args []string) error {
	for len(args) > 0 && subcommand.MatchString(args[0]) {
		i := slices.IndexFunc(cmd.Commands(), func(sub *cobra.Command) bool { return sub.Name() == args[0] || sub.HasAlias(args[0]) })
		if i < 0 {
			if cmd.HasSubCommands() && cmd.Use == cmd.Name() { // it takes no arguments of its own
				return fmt.Errorf("%s has no subcommand %s", cmd.CommandPath(), args[0])
			}
			break
		}
		cmd, args = cmd.Commands()[i], args[1:]
	}
	cmd.InitDefaultHelpFlag()
	for _, arg := range args {
		if arg == "--" {
			break
		}
		name, _, _ := strings.Cut(arg, "=")
		if name, isFlag := strings.CutPrefix(name, "--"); isFlag && cmd.Flag(name) == nil {
			return fmt.Errorf("%s has no flag --%s", cmd.CommandPath(), name)
		}
	}
	return nil
}

// Other tests run only some of these commands.
func TestManualNamesRealCommandsAndFlags(t *testing.T) {
	pages := testutil.Must(exec.CommandContext(t.Context(), "git", "-C", root, "ls-files", "README.md", "docs/*.md").Output())(t)
	holdfast, checked := cli.NewRoot(), 0
	holdfast.InitDefaultCompletionCmd()
	for page := range strings.FieldsSeq(string(pages)) {
		for _, args := range commandsOf(string(testutil.Must(os.ReadFile(filepath.Join(root, page)))(t))) {
			checked++
			if err := checkNames(holdfast, args); err != nil {
				t.Errorf("%s: holdfast %s: %v", page, strings.Join(args, " "), err)
			}
		}
	}
	if checked < 100 {
		t.Errorf("found only %d commands", checked)
	}
}
