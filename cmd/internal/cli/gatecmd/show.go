package gatecmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/fence"
)

// A GateJSON is what gate show -o json prints.
type GateJSON struct {
	Lock   string     `json:"lock"`
	Active string     `json:"active_domain"` // empty: none yet
	Marks  []markJSON `json:"marks"`
	// DisabledGuards lists PostgreSQL tables whose guard is turned off.
	DisabledGuards []string `json:"disabled_guards,omitempty"`
}

type markJSON struct {
	Domain   string `json:"domain"`
	Active   bool   `json:"active"`
	Slot     uint32 `json:"slot"`
	Number   string `json:"token_number"`
	Token    string `json:"token"`
	RaisedAt string `json:"raised_at"`
	RaisedBy string `json:"raised_by,omitempty"`
}

func gateShowCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show --kind KIND --lock NAME",
		Short: "Show a gate's marks, and when and by whom they were raised",
		Long: `Shows a gate's active domain and its marks: the highest token seen in each domain
and slot. Times come from the process or database that raised the mark. The command
reads the resource directly; no lock service is contacted.

Restoring the resource from a backup may lower its marks. Acquire the lock and arm
the gate with the new token before writes resume.

` + exit.HelpFor("the resource has no gate for this lock"),
		Example: "  holdfast gate show --kind sqlite --path /srv/shop.db --lock invoices\n" +
			"  holdfast gate show --kind postgres --dsn postgres://me@localhost/shop --lock invoices -o json",
		Args: flags.ExactArgs(),
	}
	target := gateopen.AddFlags(cmd)
	format := flags.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		g, closing, err := target.Open(cmd)
		if err != nil {
			return err
		}
		defer closing()
		ctx, cancel := context.WithTimeout(cmd.Context(), remote.CallTimeout)
		defer cancel()
		s, err := g.Show(ctx)
		if err != nil {
			return err
		}
		disabled, err := disabledGuards(ctx, g)
		if err != nil {
			return err
		}
		if *format == flags.FormatJSON {
			out := toGateJSON(s)
			out.DisabledGuards = disabled
			return output.JSON(cmd.OutOrStdout(), out)
		}
		return printGate(cmd.OutOrStdout(), s, disabled)
	}
	return cmd
}

func toGateJSON(s fence.State) GateJSON {
	out := GateJSON{Lock: s.Guard.Lock, Marks: []markJSON{}}
	if s.Active != (fence.Domain{}) {
		out.Active = s.Active.String()
	}
	for _, m := range s.Marks {
		out.Marks = append(out.Marks, markJSON{
			Domain: m.Token.Domain.String(), Active: m.Token.Domain == s.Active, Slot: m.Token.Slot, Number: output.Number(m.Token.Number),
			Token: m.Token.String(), RaisedAt: m.RaisedAt.UTC().Format(time.RFC3339Nano), RaisedBy: m.RaisedBy,
		})
	}
	return out
}

func printGate(w io.Writer, s fence.State, disabled []string) error {
	p := &output.Page{W: w}
	p.Line("lock", output.Quote(s.Guard.Lock))
	if s.Active == (fence.Domain{}) {
		p.Line("domain", "none yet: set by the first accepted token")
	} else {
		p.Line("domain", s.Active.String())
	}
	for _, table := range disabled {
		p.Line("guard", "disabled on table "+output.Printable(table)+", which accepts writes without a token: repeat its 'holdfast gate sql install --table'")
	}
	if p.Err != nil || len(s.Marks) == 0 {
		return p.Err
	}
	var rows [][]string
	for _, m := range s.Marks {
		domain := m.Token.Domain.String()
		if m.Token.Domain != s.Active {
			domain += " (left)"
		}
		rows = append(rows, []string{output.Number(m.Token.Number), domain, fmt.Sprint(m.Token.Slot), m.RaisedAt.UTC().Format(time.RFC3339), m.RaisedBy})
	}
	return output.Table(w, []string{"MARK", "DOMAIN", "SLOT", "RAISED AT", "BY"}, rows)
}
