package gatecmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/output"
	"holdfast/fence"
)

const armHelp = `Raises the gate's mark to the token. When the command succeeds, no write with an
older token can take effect any more. Run it after acquiring the lock and before
reading the resource; 'holdfast run --arm' does both. No lock service is contacted.

Exit codes:
  0        armed
  1        the token was refused, or the resource failed; stderr says why
  64       bad usage: flags, or text that is not a token
  66       the resource has no gate for this lock: see 'holdfast gate init';
           or the gate's URL denies access
  75       not armed within --wait: an older write may still be running`

func armCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "arm --kind KIND [--token TOKEN]",
		Short: "Make a gate refuse all older tokens",
		Long:  armHelp,
		Example: "  holdfast run invoices -- sh -c 'holdfast gate arm --kind file --path summary.json && ./job'\n" +
			"  holdfast gate arm --kind http --endpoint http://127.0.0.1:7435 --token \"$TOKEN\"",
		Args: flags.ExactArgs(),
	}
	target, wait := gateopen.AddFlags(cmd), time.Minute
	target.Config.Unique = true
	gateopen.AddHeaderFlag(cmd)
	cmd.Flag("lock").Usage = "`NAME` of the lock whose tokens the gate accepts (default: the token's lock)"
	cmd.Flags().String("token", "", "the whole fencing `TOKEN`, 33@… (default $"+flags.EnvName("token")+")")
	signed := cmd.Flags().String("sequencer", "", "http: the token's signed `TEXT` from 'holdfast sequencer', if the gate requires it")
	cmd.Flags().Var(flags.Duration(&wait, 0, 24*time.Hour), "wait", "how long to retry while an older write may still be running")
	format := flags.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		text := flags.ValueOrEnv(cmd, "token")
		if text == "" {
			return exit.Usagef("--token is missing: give a fencing token, or run under 'holdfast run', which sets $%s", flags.EnvName("token"))
		}
		token, err := fence.ParseToken(text)
		if err != nil {
			return exit.Usagef("--token: %w", err)
		}
		target.Config.Lock = cmp.Or(target.Config.Lock, token.Lock)
		if *signed != "" {
			target.Config.Sign = func(context.Context, fence.Token) (string, error) { return *signed, nil }
		}
		g, closeGate, err := target.Open(cmd)
		if err != nil {
			return err
		}
		defer closeGate()
		if err := gateopen.Arm(cmd.Context(), g, token, wait); err != nil {
			return err
		}
		armed := fmt.Sprintf("gate %s is armed with token %d of lock %s", target.Label(), token.Number, output.Quote(token.Lock))
		return flags.PrintResult(cmd, *format, resultJSON{Gate: target.Label(), Lock: token.Lock, Token: text}, armed)
	}
	return cmd
}
