package flags

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
)

// protected lists, for each command and those below it, the flags that take one value and name
// what is guarded, armed, renewed, revoked or checked for safety. Dropping one of their values
// would leave that thing unprotected, although the command succeeds.
var protected = map[string][]string{
	"gate sql":       {"table", "lock", "lock-template", "row-token", "dsn", "schema"},
	"gate http":      {"upstream", "lock"},
	"gate init":      gateFlags,
	"gate move":      gateFlags,
	"gate arm":       append([]string{"token"}, gateFlags...),
	"engine install": {"engine", "schema"},
	"lock renew":     {"handle"},
	"lock revoke":    {"token"},
	"lock release":   {"handle"},
	"recover":        {"above"},
	"restore":        {"require-stopped", "above"},
	"serve":          {"siblings"},
}

// gateFlags select one gate.
var gateFlags = []string{"lock", "dsn", "path", "endpoint", "schema"}

func isProtected(cmd *cobra.Command, f *pflag.Flag) bool {
	for ; cmd.HasParent(); cmd = cmd.Parent() {
		_, path, _ := strings.Cut(cmd.CommandPath(), " ")
		if slices.Contains(protected[path], f.Name) {
			return true
		}
	}
	return false
}

// checkReplacedValues refuses a repeated flag that is protected. It only warns of the others,
// because scripts override a flag by repeating it. It prints no value, because one may contain
// a password.
func checkReplacedValues(cmd *cobra.Command) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if _, replaced := f.Annotations[replacedAnnotation]; !replaced || err != nil {
			return
		}
		const cause, useCommas = "is repeated with different values", "; to use several, separate them with commas"
		takesList := IsList(f) || f.Name == "server"
		switch {
		case isProtected(cmd, f) && takesList:
			err = exit.Usagef("--%s %s%s", f.Name, cause, useCommas)
		case isProtected(cmd, f):
			err = exit.Usagef("--%s %s, but takes only one: %s", f.Name, cause, remedy(cmd, f))
		case takesList:
			diag.Printer(cmd)("warning: --%s %s, and only the last one is used%s", f.Name, cause, useCommas)
		default:
			diag.Printer(cmd)("warning: --%s %s, and only the last one is used", f.Name, cause)
		}
	})
	return err
}

func remedy(cmd *cobra.Command, f *pflag.Flag) string {
	switch {
	case f.Name == "above":
		return "give the highest"
	case f.Name == "lock" && Lookup(cmd, "route") != nil:
		return "give each lock a --route"
	case slices.Contains([]string{"lock", "lock-template", "row-token"}, f.Name) && Changed(cmd, "table"):
		return "a table has one guard, so run the command once for each table"
	}
	return "run the command once for each"
}
