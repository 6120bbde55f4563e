package remote

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/internal/client/clientconfig"
	"holdfast/internal/driver"
)

// TokenFileFlag is the name of the flag for an operator's token file.
const TokenFileFlag = "operator-token-file"

// AuthTokenFlag is the name of the flag for any client's token file.
const AuthTokenFlag = "auth-token-file"

// AddOperatorFlag adds --operator-token-file to cmd and its subcommands.
func AddOperatorFlag(cmd *cobra.Command) {
	cmd.PersistentFlags().String(TokenFileFlag, "", "`file` that contains an operator token, as TOKEN or NAME:TOKEN (default $"+flags.EnvName(TokenFileFlag)+")")
}

// BearerToken returns the source of the configured token, or nil. Reload errors go to logf.
func BearerToken(cmd *cobra.Command, logf func(format string, args ...any)) (func() string, error) {
	flag, path := TokenFile(cmd)
	if path == "" {
		return nil, nil
	}
	return TokenFrom(flag, path, slog.New(diag.Handler{Printf: logf}))
}

// TokenFile returns the configured token file, or "", and the name of its flag. A flag goes
// before a variable, and then an operator's token before an ordinary one.
func TokenFile(cmd *cobra.Command) (flag, path string) {
	names := []string{TokenFileFlag, AuthTokenFlag}
	if flags.Changed(cmd, AuthTokenFlag) && !flags.Changed(cmd, TokenFileFlag) {
		names = names[1:]
	}
	for _, name := range names {
		if flags.Lookup(cmd, name) != nil && flags.ValueOrEnv(cmd, name) != "" {
			return name, flags.ValueOrEnv(cmd, name)
		}
	}
	return "", ""
}

// TokenFrom follows the token file that a flag names.
func TokenFrom(flag, path string, log *slog.Logger) (func() string, error) {
	token, err := clientconfig.Token(path, log)
	if err != nil {
		return nil, exit.Usagef("--%s: %w", flag, err)
	}
	return token, nil
}

// ExplainDenied adds advice on credentials to a denied call.
func ExplainDenied(cmd *cobra.Command, err error) error {
	var flag string
	switch {
	case errors.Is(err, driver.Anonymous):
		flag = AuthTokenFlag
	case errors.Is(err, driver.NotOperator) && driver.KindOf(err) == driver.Denied:
		flag = TokenFileFlag
	case errors.Is(err, driver.LacksRight):
		return fmt.Errorf("%w; 'holdfast auth whoami' shows your roles, and an operator can change them", err)
	default:
		return err
	}
	if flags.Lookup(cmd, flag) == nil {
		return err
	}
	return fmt.Errorf("%w; authenticate with --%s, or with --cert and --key", err, flag)
}
