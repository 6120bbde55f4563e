package flags

import (
	"os"
	"strings"

	"github.com/spf13/cobra"
)

// ValueOrEnv is what a flag says, else its variable.
func ValueOrEnv(cmd *cobra.Command, name string) string {
	if f := cmd.Flag(name); f != nil && f.Changed {
		return f.Value.String()
	}
	return os.Getenv(EnvName(name))
}

// EnvPrefix begins the name of each variable of holdfast.
const EnvPrefix = "HOLDFAST_"

// EnvName is the variable that sets a flag: HOLDFAST_LOG_LEVEL for
// log-level.
func EnvName(flag string) string {
	return EnvPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// EnvEngine may hold an address with a password, which everybody could read
// in an argument.
const EnvEngine = "HOLDFAST_ENGINE"

// Changed reports whether cmd has the flag and the command line set it.
func Changed(cmd *cobra.Command, name string) bool {
	f := cmd.Flag(name)
	return f != nil && f.Changed
}

// EnvGrant tell the command of its lock.
var EnvGrant = []string{"HOLDFAST_LOCK", "HOLDFAST_TOKEN", "HOLDFAST_TOKEN_NUMBER"}

// EnvSession holds a session's ID and secret: the proof that a token may be
// signed.
const EnvSession = "HOLDFAST_SESSION"
