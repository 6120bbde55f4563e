package lockcmd

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/internal/driver"
)

// A RevokedJSON is what lock revoke -o json prints.
type RevokedJSON struct {
	Lock            string `json:"lock"`
	Grant           string `json:"grant"`
	Now             bool   `json:"now"`
	Revision        string `json:"revision"`
	RevocationToken string `json:"revocation_token"`
	Sequencer       string `json:"revocation_sequencer,omitempty"` // with --audience
	Note            string `json:"note,omitempty"`
	Unchanged       bool   `json:"unchanged,omitempty"` // it was already revoked
	// Armed has the gates of --arm, in their order.
	Armed []armedJSON `json:"armed,omitempty"`
}

type armedJSON struct {
	Gate  string `json:"gate"`
	Armed bool   `json:"armed"`
	Error string `json:"error,omitempty"`
}

func lockRevokeCmd() *cobra.Command {
	var token, audience string
	var now bool
	var arm []string
	cmd := &cobra.Command{
		Use:   "revoke NAME --token N",
		Short: "Revoke a holder's grant",
		Long: `Revokes the grant with number N, as shown by 'holdfast lock get'; the full token
is accepted too. If that grant has already ended, the command changes nothing and
shows the current holder, so a late revoke never affects the next holder.

The holder is told to stop, and the lock is released when it does or when its
lease expires. --now releases the lock immediately: the holder may still be
running, and only a gate stops its writes. An abandoned hold of 'holdfast lock
acquire' needs --now, because it has no process that could stop.

The command prints a revocation token. A gate that is armed with it refuses the
old holder. --arm does this immediately, even while the holder is still stopping;
if a gate cannot be opened, nothing is revoked. --audience signs the token for a
gate that requires signed tokens.

` + exit.Help,
		Example: `  holdfast lock revoke invoices --token 33 --now --arm sqlite=/srv/shop.db
  HOLDFAST_DSN=postgres://app:secret@db/shop holdfast lock revoke invoices --token 33 --arm postgres`,
		Args: flags.ExactArgs("NAME"),
	}
	cmd.Flags().StringArrayVar(&arm, "arm", nil, armUsage)
	gateopen.AddHeaderFlag(cmd)
	cmd.Flags().StringVar(&token, "token", "", "`N`, the number of the grant, as 'holdfast lock get' shows it (required)")
	flags.AddBool(cmd.Flags(), &now, "now", "free the lock at once, without waiting for the holder to stop")
	cmd.Flags().StringVar(&audience, "audience", "", "`name` of a gate for which the revocation token is signed")
	remote.AddOperatorFlag(cmd)
	format := flags.AddOutput(cmd)
	backend.AddDatabaseFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := flags.CheckLockName(args[0]); err != nil {
			return err
		}
		grant, err := parseGrant(args[0], token)
		if err != nil {
			return err
		}
		o := cluster.RevokeOptions{Now: now, By: remote.OperatorName()}
		if cmd.Flags().Changed("audience") {
			o.Audience = &audience
		}
		return backend.WithOperator(cmd, func(c backend.Operator) error { return revoke(cmd, c, args[0], grant, o, arm, *format) })
	}
	return cmd
}

// parseGrant reads --token: a grant's number, or an exclusive token.
func parseGrant(name, text string) (uint64, error) {
	if text == "" {
		return 0, exit.Usagef("--token N is missing: see the grant's number with 'holdfast lock get %s'", output.ShellQuote(name))
	}
	if n, err := strconv.ParseUint(text, 10, 63); err == nil && n > 0 {
		return n, nil
	}
	t, err := fence.ParseToken(text)
	switch {
	case err != nil:
		return 0, exit.Usagef("--token %q: want the number of a grant (1 to %d), or its token, as 'holdfast lock get' shows them", text, uint64(fence.MaxNumber))
	case t.Lock != name:
		return 0, exit.Usagef("--token belongs to lock %q, not %q", t.Lock, name)
	case t.Mode != fence.Exclusive:
		return 0, exit.Usagef("--token is %s: several grants share it; want the number of the grant, as 'holdfast lock get' shows it", t.Mode)
	}
	return t.Number, nil
}

func revoke(cmd *cobra.Command, client backend.Operator, name string, grant uint64, o cluster.RevokeOptions, arm []string, format string) error {
	var signed *string
	if o.Audience != nil {
		signed = new(string)
	}
	gates, closing, err := openGatesToArm(cmd, name, arm, signed)
	if err != nil {
		return err
	}
	defer closing()
	ctx, cancel := context.WithTimeout(cmd.Context(), client.Timeout)
	defer cancel()
	res, err := client.Revoke(ctx, name, grant, o)
	if err != nil {
		return explainRevoke(ctx, cmd.ErrOrStderr(), client, name, grant, err)
	}
	if signed != nil {
		*signed = res.Sequencer
	}
	armed := armAll(cmd.Context(), gates, res.Token)
	if err := printRevoked(cmd.OutOrStdout(), name, grant, o, res, armed, format); err != nil {
		return err
	}
	return armedError(armed, res.Token)
}

func printRevoked(w io.Writer, name string, grant uint64, o cluster.RevokeOptions, res *cluster.Revoked, armed []armedJSON, format string) error {
	if format == flags.FormatJSON {
		return output.JSON(w, RevokedJSON{
			Lock: name, Grant: output.Number(grant), Now: o.Now, Revision: output.Number(res.Revision), RevocationToken: res.Token.String(), Sequencer: res.Sequencer, Note: res.Note, Armed: armed,
			Unchanged: res.Unchanged,
		})
	}
	what := "the holder is told to stop; the lock is released when it does or when its lease expires; if the holder is gone, repeat this with --now"
	if o.Now {
		what = "it no longer holds the lock"
	}
	var text strings.Builder
	done := "revoked"
	if res.Unchanged {
		done = "was already revoked"
	}
	fmt.Fprintf(&text, "grant %d of lock %q %s: %s\n", grant, name, done, what)
	if len(armed) == 0 {
		fmt.Fprintf(&text, "revocation token, to arm gates with: %s\n", res.Token)
	}
	for _, a := range armed {
		if a.Armed {
			fmt.Fprintf(&text, "gate %s refuses it from now on\n", a.Gate)
		}
	}
	if res.Sequencer != "" {
		fmt.Fprintf(&text, "signed, for %s: %s\n", output.Quote(*o.Audience), res.Sequencer)
	}
	if res.Note != "" {
		fmt.Fprintf(&text, "note: %s\n", res.Note)
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// explainRevoke shows who holds the lock now, if the grant does not. (Invalid is
// a number that no grant ever had.)
func explainRevoke(ctx context.Context, stderr io.Writer, client backend.Operator, name string, grant uint64, err error) error {
	kind := driver.KindOf(err)
	if kind != driver.NotHeld && kind != driver.NotFound && kind != driver.Invalid {
		return err
	}
	l, getErr := client.Get(ctx, name, cluster.GetOptions{QueueLimit: 10})
	switch {
	case remote.IsNotFound(getErr):
		return exit.WithCode(exit.Missing, fmt.Errorf("nothing revoked: lock %q is free; grant %d no longer holds it", name, grant))
	case getErr != nil:
		return err
	case len(l.Holders) == 0:
		return exit.WithCode(exit.Failure, fmt.Errorf("nothing revoked: grant %d does not hold lock %q, which has no holder", grant, name))
	}
	if err := printLock(stderr, l, nil, client.Address); err != nil {
		return err
	}
	h := l.Holders[0]
	return exit.WithCode(exit.Failure, fmt.Errorf("nothing revoked: grant %d does not hold lock %q; it is held by %s (grant %d)",
		grant, name, render.HolderName(h), h.Grant))
}
