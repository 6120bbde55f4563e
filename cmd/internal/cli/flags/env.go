package flags

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/internal/base/input"
)

// Lookup returns a flag of a running command, or nil. Unlike cmd.Flag, it is safe for
// concurrent use when the command has no such flag.
func Lookup(cmd *cobra.Command, name string) *pflag.Flag { return cmd.Flags().Lookup(name) }

// Value returns the value with which a running command's flag was defined, or nil.
func Value(cmd *cobra.Command, name string) pflag.Value {
	if f := Lookup(cmd, name); f != nil {
		return rawValue(f)
	}
	return nil
}

// ValueOrEnv returns a flag's value if it was set, or else its environment variable.
func ValueOrEnv(cmd *cobra.Command, name string) string {
	f := Lookup(cmd, name)
	if f == nil {
		return input.Getenv(EnvName(name))
	}
	if f.Changed {
		return f.Value.String()
	}
	raw, _ := input.LookupEnv(EnvName(name))
	if text, _, err := kindOf(f).normalize(raw, input.LookupEnv); err == nil {
		return text
	}
	return input.Clean(raw) // blank; Install has refused invalid paths
}

// EnvPrefix begins the name of each variable of holdfast.
const EnvPrefix = "HOLDFAST_"

// EnvName returns a flag's environment variable: HOLDFAST_LOG_LEVEL for log-level.
func EnvName(flag string) string {
	return EnvPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// EnvEngine replaces --engine, and keeps a password out of the process list.
const EnvEngine = "HOLDFAST_ENGINE"

// The variables with the secret headers for an HTTP gate, and with the name of their file.
const (
	EnvArmHeader     = "HOLDFAST_ARM_HEADER"
	EnvArmHeaderFile = "HOLDFAST_ARM_HEADER_FILE"
)

// Changed reports whether cmd has the flag and the command line set it.
func Changed(cmd *cobra.Command, name string) bool {
	f := Lookup(cmd, name)
	return f != nil && f.Changed
}

// EnvGrant lists the variables that describe a supervised command's lock.
var EnvGrant = []string{
	"HOLDFAST_LOCK", "HOLDFAST_TOKEN", "HOLDFAST_TOKEN_NUMBER", EnvOnceFor, EnvAttempt, EnvOccurrence, EnvJobTTL,
}

// The variables that describe a run with --once-for or --schedule.
const (
	EnvOnceFor    = "HOLDFAST_ONCE_FOR"
	EnvAttempt    = "HOLDFAST_ATTEMPT"
	EnvOccurrence = "HOLDFAST_OCCURRENCE"
	EnvJobTTL     = "HOLDFAST_JOB_TTL" // the TTL that its schedule has chosen
)

// EnvSession holds the session ID and secret that are needed to have a token signed.
const EnvSession = "HOLDFAST_SESSION"
