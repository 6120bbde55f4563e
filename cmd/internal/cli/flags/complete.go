package flags

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// InstallCompletion keeps the shell from offering file names where none is wanted. A flag
// with fixed choices offers those. completeArg returns the completion for a command's first
// argument, by its placeholder in the usage line, or nil if there is nothing to offer.
func InstallCompletion(cmd *cobra.Command, completeArg func(cmd *cobra.Command, placeholder string) cobra.CompletionFunc) {
	register := func(f *pflag.Flag) {
		if IsPath(f) || kindOf(f) == pathList {
			return
		}
		var choices []string
		if strings.Contains(f.Value.Type(), "|") {
			choices = strings.Split(f.Value.Type(), "|")
		}
		// It fails if the flag has a completion of its own.
		_ = cmd.RegisterFlagCompletionFunc(f.Name, cobra.FixedCompletions(choices, cobra.ShellCompDirectiveNoFileComp))
	}
	cmd.Flags().VisitAll(register)
	cmd.PersistentFlags().VisitAll(register)
	for _, sub := range cmd.Commands() {
		InstallCompletion(sub, completeArg)
	}
	usage := append(strings.Fields(cmd.Use), "")
	placeholder := strings.Trim(usage[1], "[]")
	if cmd.HasSubCommands() || slices.Contains([]string{"FILE", "OLD", "FROM"}, placeholder) {
		return
	}
	first := completeArg(cmd, placeholder)
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		switch {
		case len(args) == 0 && first != nil:
			return first(cmd, args, typed)
		case len(args) > 0 && slices.Contains(usage, "CMD"):
			return nil, cobra.ShellCompDirectiveDefault
		}
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
}
