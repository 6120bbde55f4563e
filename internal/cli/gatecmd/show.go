package gatecmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"holdfast/fence"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/flags"
	"holdfast/internal/cli/gateopen"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/remote"
)

// A GateJSON is what gate show -o json prints.
type GateJSON struct {
	Lock   string     `json:"lock"`
	Active string     `json:"active_domain"` // empty: none yet
	Marks  []markJSON `json:"marks"`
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
		Short: "Show what a gate remembers: its marks, when each last rose, and by whom",
		Long: `Shows the marks of a gate, the highest token that it has seen in each domain and
slot, and the domain whose tokens it accepts. The time is that of the process
that raised the mark. The resource is asked itself, not a lock service.

If the resource was restored from its own backup, its marks may have fallen:
arm it with a fresh token before anybody writes (acquire the lock once).

` + exit.Help + "\n  (66 also: nothing guards the resource for this lock)",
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
		if *format == flags.FormatJSON {
			return output.JSON(cmd.OutOrStdout(), toGateJSON(s))
		}
		return printGate(cmd.OutOrStdout(), s)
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

func printGate(w io.Writer, s fence.State) error {
	p := &output.Page{W: w}
	p.Line("lock", output.Quote(s.Guard.Lock))
	if s.Active == (fence.Domain{}) {
		p.Line("domain", "none yet: the first token that comes decides it")
	} else {
		p.Line("domain", s.Active.String())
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
	return output.Table(w, []string{"MARK", "DOMAIN", "SLOT", "LAST ROSE", "BY"}, rows)
}
