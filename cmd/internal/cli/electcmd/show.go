package electcmd

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"reflect"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/interrupt"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/elect"
	"holdfast/internal/base/sleep"
	"holdfast/internal/driver"
)

// PrimaryJSON is the output of --show. Field names are stable.
type PrimaryJSON struct {
	Election    string  `json:"election"`
	Primary     bool    `json:"primary"` // there is a primary
	Label       string  `json:"label,omitempty"`
	Host        string  `json:"host,omitempty"`
	Token       string  `json:"token,omitempty"`
	TokenNumber string  `json:"token_number,omitempty"`
	Value       *[]byte `json:"value,omitempty"` // base64
}

// showPrimary prints the primary, once or on each change.
func (f *electFlags) showPrimary(cmd *cobra.Command, args []string) error {
	hasEngine, err := remote.HasEngine(cmd)
	if err != nil {
		return err
	}
	name, err := checkShow(cmd, args)
	if err != nil {
		return err
	}
	if hasEngine {
		return f.showOnEngine(cmd, name)
	}
	conn := &remote.OutageReporter{W: cmd.ErrOrStderr(), Silent: !f.follow}
	client, closeClient, err := remote.DialReporting(cmd, conn)
	if err != nil {
		return err
	}
	defer closeClient()
	return f.showFrom(cmd, client.Board(), name, exit.Explain)
}

func (f *electFlags) showOnEngine(cmd *cobra.Command, name string) error {
	secure, err := remote.TLSConfig(cmd, diag.Printer(cmd))
	if err != nil {
		return err
	}
	system, err := remote.Engine(cmd, secure)
	if err != nil {
		return err
	}
	log := slog.New(slog.DiscardHandler)
	if f.follow {
		log = slog.New(diag.Handler{Printf: diag.Printer(cmd)})
	}
	return f.showFrom(cmd, system.Observer(log), name, func(err error) error { return remote.EngineError(system, err) })
}

// showFrom prints what an observer reports. explain words the observer's errors.
func (f *electFlags) showFrom(cmd *cobra.Command, o elect.Observer, name string, explain func(error) error) error {
	ctx, interrupted, stop := interrupt.Notify(cmd.Context())
	defer stop()
	if f.follow {
		err := f.followPrimary(ctx, cmd, o, name, explain)
		if interrupted() != 0 {
			return nil
		}
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	for p, err := range elect.Follow(ctx, o, name) {
		switch {
		case err != nil:
			return explain(err)
		case p.None():
			return exit.WithCode(exit.Missing, fmt.Errorf("election %q has no primary", name))
		}
		return printPrimary(cmd.OutOrStdout(), name, p, *f.format)
	}
	return nil
}

// followPrimary prints each change. A denial or an outage is final only at the start:
// later, the right may be restored.
func (f *electFlags) followPrimary(ctx context.Context, cmd *cobra.Command, o elect.Observer, name string, explain func(error) error) error {
	var last *elect.Primary
	for broken := false; ; sleep.For(ctx, remote.WatchRetry) {
		for p, err := range elect.Follow(ctx, o, name) {
			temporary := driver.KindOf(err) == driver.Denied || driver.KindOf(err) == driver.Unavailable
			switch {
			case err != nil && (last == nil || !temporary || ctx.Err() != nil):
				return explain(err)
			case err != nil && !broken:
				diag.Printer(cmd)("the watch was interrupted (%s); trying again", exit.Message(err))
			case err == nil && (!broken || !reflect.DeepEqual(p, *last)):
				if err := printChange(cmd.OutOrStdout(), name, p, *f.format); err != nil {
					return exit.WithCode(exit.Failure, err)
				}
				last = &p
			}
			broken = err != nil
		}
	}
}

func toPrimaryJSON(name string, p elect.Primary) PrimaryJSON {
	out := PrimaryJSON{Election: name}
	if !p.None() {
		out = PrimaryJSON{
			Election: name, Primary: true, Label: p.Label, Host: p.Host,
			Token: p.Token.String(), TokenNumber: output.Number(p.Token.Number), Value: output.OptionalBytes(p.Value != nil, p.Value),
		}
	}
	return out
}

func printPrimary(w io.Writer, name string, p elect.Primary, format string) error {
	if format == flags.FormatJSON {
		return output.JSON(w, toPrimaryJSON(name, p))
	}
	out := &output.Page{W: w}
	out.Line("election", output.Quote(name))
	out.Line("primary", output.HolderText(p.Label, p.Host, "unnamed"))
	out.Line("token", p.Token.String())
	if p.Value != nil {
		out.Line("value", output.Value(p.Value))
	}
	return out.Err
}

// printChange shows one change on one line.
func printChange(w io.Writer, name string, p elect.Primary, format string) error {
	if format == flags.FormatJSON {
		return output.JSON(w, toPrimaryJSON(name, p))
	}
	var b strings.Builder
	if p.None() {
		b.WriteString("nobody")
	} else {
		fmt.Fprintf(&b, "%d  %s", p.Token.Number, output.HolderText(p.Label, p.Host, "unnamed"))
		if p.Value != nil {
			fmt.Fprintf(&b, "  value %s", output.Value(p.Value))
		}
	}
	_, err := fmt.Fprintln(w, b.String())
	return err
}
