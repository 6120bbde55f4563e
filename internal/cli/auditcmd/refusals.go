package auditcmd

import (
	"cmp"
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

// maxRefusals is how many refused tokens the service keeps.
const maxRefusals = 1000

// NewRefusals returns the refusals command.
func NewRefusals() *cobra.Command {
	limit, following := 100, false
	cmd := &cobra.Command{
		Use:   "refusals",
		Short: "Show the tokens that gates have refused: who wrote too late, and where",
		Long: `Shows the tokens that gates have refused last, oldest first. Nearly each is a
zombie: a process that had lost its lock, did not know it, and was stopped at the
resource. The columns: when it was last refused, the lock, why, the number that was
offered and the one that the gate had seen, how often, the gate's name, where the gate
is, and from which address it was offered the token ("-" if from its own process).

Gates tell the service of them if their program has them do so; it is all their
word. Refusals that are alike are counted together. The service keeps 1000, and of
those that one address reports 200.

--follow goes on with each further one, until interrupted (then it exits
with 0). -o json prints one object a line.

` + exit.Help,
		Args: flags.ExactArgs(),
	}
	cmd.Flags().Var(flags.Int(&limit, 1, maxRefusals), "limit", "how many to show at most, 1 to 1000")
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
		records, revision, err := client.Refusals(ctx, uint32(limit))
		if err != nil {
			return err
		}
		if err := printRefusals(cmd.OutOrStdout(), records, *format, following); err != nil || !following {
			return err
		}
		return remote.FollowEvents(cmd, client, revision, func(e *cluster.Event) error {
			if e.Refused == nil {
				return nil
			}
			return printRefusal(cmd.OutOrStdout(), &cluster.RefusalRecord{Revision: e.Revision, Clock: e.Clock, RefusedToken: *e.Refused}, *format)
		})
	}
	return cmd
}

// printRefusals prints refused tokens: as a table, or one a line if more are to
// come.
func printRefusals(w io.Writer, records []cluster.RefusalRecord, format string, more bool) error {
	var rows [][]string
	for i := range records {
		r := &records[i]
		if format == flags.FormatJSON || more {
			if err := printRefusal(w, r, format); err != nil {
				return err
			}
			continue
		}
		rows = append(rows, []string{
			output.Time(r.Last), lockText(r.Lock), render.KindText(&r.RefusedToken), render.NumberText(r.Offered), render.NumberText(r.Seen), output.Number(uint64(r.Count)),
			cmp.Or(r.Gate, "-"), cmp.Or(r.Place, "-"), cmp.Or(r.From, "-"),
		})
	}
	if format == flags.FormatJSON || more {
		return nil
	}
	return output.Table(w, []string{"LAST", "LOCK", "KIND", "OFFERED", "SEEN", "TIMES", "GATE", "GATE IS", "OFFERED FROM"}, rows)
}

func printRefusal(w io.Writer, r *cluster.RefusalRecord, format string) error {
	if format == flags.FormatJSON {
		return output.JSON(w, render.ToRefusalJSON(r))
	}
	_, err := fmt.Fprintf(w, "%d  %s  %s  %s\n", r.Revision, output.Time(r.Last), lockText(r.Lock), render.RefusedText(&r.RefusedToken))
	return err
}

func lockText(name string) string {
	if name == "" {
		return "-"
	}
	return output.Quote(name)
}
