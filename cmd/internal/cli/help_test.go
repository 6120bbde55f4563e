package cli

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func helpOf(t *testing.T, path string) string {
	var out strings.Builder
	if code := Execute(append(strings.Fields(path)[1:], "--help"), &out, &out); code != 0 {
		t.Fatalf("%s --help exits with %d", path, code)
	}
	return out.String()
}

func TestHelpWrapsEveryFlagAndLosesNoWord(t *testing.T) {
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		_, flags, _ := strings.Cut(helpOf(t, cmd.CommandPath()), "\nFlags:\n")
		for line := range strings.SplitSeq(flags, "\n") {
			if utf8.RuneCountInString(line) > helpWidth {
				t.Errorf("%s: a line is too long: %s", cmd.CommandPath(), line)
			}
		}
		words := strings.Join(strings.Fields(flags), " ")
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			_, usage := pflag.UnquoteUsage(f)
			if !f.Hidden && (!strings.Contains(words, "--"+f.Name+" ") || !strings.Contains(words, strings.Join(strings.Fields(usage), " "))) {
				t.Errorf("%s: the help lacks --%s or its description", cmd.CommandPath(), f.Name)
			}
		})
		for _, sub := range cmd.Commands() {
			if !sub.Hidden {
				visit(sub)
			}
		}
	}
	visit(NewRoot())
}

func TestHelpGroupsTheFlagsOfJobs(t *testing.T) {
	for _, path := range []string{"holdfast run", "holdfast cron", "holdfast elect"} {
		_, flags, _ := strings.Cut(helpOf(t, path), "\nFlags:\n")
		if ungrouped, _, _ := strings.Cut(flags, "\n\n"); strings.Count(ungrouped, " --") != 1 {
			t.Errorf("%s: add these flags, except --help, to flagGroups:\n%s", path, ungrouped)
		}
	}
	if help := helpOf(t, "holdfast"); !strings.Contains(help, "PostgreSQL") || !strings.Contains(help, "HOLDFAST_ENGINE") {
		t.Errorf("the help does not say that PostgreSQL can keep the locks:\n%s", help)
	}
}

// The help of lock and job listed --server, but not its alternative.
func TestHelpOfAGroupNamesTheCommandsWithAnEngine(t *testing.T) {
	for _, group := range NewRoot().Commands() {
		help := helpOf(t, group.CommandPath())
		if !group.HasSubCommands() || !strings.Contains(help, "--server host") {
			continue
		}
		_, section, _ := strings.Cut(help, "\nFlags of ")
		names, flags, _ := strings.Cut(section, ":\n")
		for _, sub := range group.Commands() {
			listed := slices.Contains(strings.Split(names, ", "), sub.Name()) && strings.Contains(flags, "--engine address")
			if takes := sub.Flags().Lookup("engine") != nil; listed != takes {
				t.Errorf("%s takes --engine: %t, but the help of its group says:\n%s", sub.CommandPath(), takes, section)
			}
		}
	}
}
