package holder

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/internal/base/input"
)

// safetyFlags are those without which a job would run on every host, or write unfenced.
var safetyFlags = []string{"schedule", "time-zone", "once-for", "once-per", "fence", "arm"}

// ignoredVariables returns the flags of cmd that are not given, although their variable is set, and
// that have no such variable.
func ignoredVariables(cmd *cobra.Command) (names []string) {
	nested := input.Getenv("HOLDFAST_LOCK") != "" // an enclosing run has set the variables of its own grant
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		variable := flags.EnvName(f.Name)
		isRead := strings.Contains(f.Usage, "$"+variable) || (nested && slices.Contains(flags.EnvGrant, variable))
		if !f.Changed && !isRead && input.Getenv(variable) != "" {
			names = append(names, f.Name)
		}
	})
	return names
}

// RefuseVariables refuses a variable that is set in place of one of the safetyFlags.
func RefuseVariables(cmd *cobra.Command) error {
	for _, name := range ignoredVariables(cmd) {
		if slices.Contains(safetyFlags, name) {
			return exit.Usagef("%s is set, but %s does not read it; use the flag --%s, or unset the variable", flags.EnvName(name), cmd.Name(), name)
		}
	}
	return nil
}

// WarnOfVariables names the other variables that look like settings of run, but are not.
func WarnOfVariables(cmd *cobra.Command, stderr *diag.AsyncWriter) {
	for _, name := range ignoredVariables(cmd) {
		stderr.Printf("warning: %s is set, but run does not read it; use the flag --%s", flags.EnvName(name), name)
	}
}

// BoolOrEnv reads a flag or its variable. The variable also suits a crontab that is shared
// with hosts whose release lacks the flag.
func BoolOrEnv(cmd *cobra.Command, name string) (bool, error) {
	text := flags.ValueOrEnv(cmd, name)
	if text == "" {
		return false, nil
	}
	isSet, err := input.Bool(text)
	if err != nil {
		return false, exit.Usagef("%s: %w", flags.EnvName(name), err)
	}
	return isSet, nil
}
