// Package auditcmd implements "holdfast audit" and "holdfast refusals".
package auditcmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"holdfast/engine/cluster"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/flags"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/remote"
	"holdfast/internal/cli/render"
)

// maxAudits is how many records the service keeps.
const maxAudits = 1000

// NewAudit returns the audit command.
func NewAudit() *cobra.Command {
	limit, following := 100, false
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Show what operators have done, by which credential, and what came of it",
		Long: `Shows the newest records of operators' calls, oldest first: locks taken back,
sessions ended, members changed, backups taken, and calls that were denied. They
are in the replicated log, so every node has them; the service keeps 1000.
A record "begun" was made before anything was done; another one says how the
call ended. If there is none, the node that did it died meanwhile. Of
denied calls at most one a minute is recorded, with their number; each of them
is in the log of the node that was asked.

--follow goes on with each further one, until interrupted (then it exits
with 0). -o json prints one object a line.

` + exit.Help,
		Args: flags.ExactArgs(),
	}
	cmd.Flags().Var(flags.Int(&limit, 1, maxAudits), "limit", "how many to show at most, 1 to 1000")
	flags.AddBool(cmd.Flags(), &following, "follow", "go on with each further one")
	format := flags.AddOutput(cmd)
	remote.AddServerFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		line := &remote.OutageReporter{W: cmd.ErrOrStderr()}
		client, err := remote.DialWith(cmd, line.Dial)
		if err != nil {
			return err
		}
		defer remote.Close(client)
		defer line.Stop()
		ctx, cancel := context.WithTimeout(cmd.Context(), remote.CallTimeout)
		defer cancel()
		records, revision, err := client.Audit(ctx, uint32(limit))
		if err != nil {
			return err
		}
		if err := printAudits(cmd.OutOrStdout(), records, *format, following); err != nil || !following {
			return err
		}
		return remote.FollowEvents(cmd, client, revision, func(e *cluster.Event) error { return printAuditEvent(cmd.OutOrStdout(), e, *format) })
	}
	return cmd
}

// printAudits prints records: as a table, or one a line if more are to come.
func printAudits(w io.Writer, records []cluster.AuditRecord, format string, more bool) error {
	var rows [][]string
	for i := range records {
		r := &records[i]
		switch {
		case format == flags.FormatJSON:
			if err := output.JSON(w, render.ToAuditJSON(r)); err != nil {
				return err
			}
		case more:
			if err := printAudit(w, r); err != nil {
				return err
			}
		default:
			rows = append(rows, []string{output.Time(r.Told), r.Call, r.On, r.By, r.Credential, r.Peer, render.OutcomeText(&r.AuditCall)})
		}
	}
	if format == flags.FormatJSON || more {
		return nil
	}
	return output.Table(w, []string{"TIME", "CALL", "ON", "BY", "CREDENTIAL", "FROM", "OUTCOME"}, rows)
}

func printAudit(w io.Writer, r *cluster.AuditRecord) error {
	_, err := fmt.Fprintf(w, "%d  %s  by %s  %s\n", r.Revision, output.Time(r.Told), output.Printable(r.By), render.AuditText(&r.AuditCall))
	return err
}

func printAuditEvent(w io.Writer, e *cluster.Event, format string) error {
	if e.Audit == nil {
		return nil
	}
	r := &cluster.AuditRecord{Revision: e.Revision, Clock: e.Clock, AuditCall: *e.Audit}
	if format == flags.FormatJSON {
		return output.JSON(w, render.ToAuditJSON(r))
	}
	return printAudit(w, r)
}
