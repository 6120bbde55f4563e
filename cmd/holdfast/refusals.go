package main

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"holdfast/engine/cluster"
	"holdfast/fence"
)

// maxRefusals is how many refused tokens the service keeps.
const maxRefusals = 1000

// A refusalJSON is a refused token in the form of refusals -o json.
type refusalJSON struct {
	Revision string `json:"revision"`
	ClockMS  int64  `json:"clock_ms"` // of the log
	Lock     string `json:"lock,omitempty"`
	Gate     string `json:"gate,omitempty"`
	Use      string `json:"use,omitempty"`
	Kind     string `json:"kind"`
	Offered  string `json:"offered,omitempty"` // token
	Seen     string `json:"seen,omitempty"`    // token
	Place    string `json:"place,omitempty"`
	From     string `json:"from,omitempty"`
	Peer     string `json:"peer"`
	Count    uint32 `json:"count"`
	New      uint32 `json:"new"`
	First    string `json:"first"`
	Last     string `json:"last"`
	Ahead    bool   `json:"ahead,omitempty"`
}

func refusalsCmd() *cobra.Command {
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

` + exitTable,
		Args: exactArgs(),
	}
	cmd.Flags().Var(newInt(&limit, 1, maxRefusals), "limit", "how many to show at most, 1 to 1000")
	boolFlag(cmd.Flags(), &following, "follow", "go on with each further one")
	format := outputFlag(cmd)
	serverFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		line := &outage{w: cmd.ErrOrStderr()}
		client, err := dialBy(cmd, line.dial)
		if err != nil {
			return err
		}
		defer closeClient(client)
		defer line.end()
		ctx, cancel := context.WithTimeout(cmd.Context(), callTimeout)
		defer cancel()
		records, revision, err := client.Refusals(ctx, uint32(limit))
		if err != nil {
			return err
		}
		if err := printRefusals(cmd.OutOrStdout(), records, *format, following); err != nil || !following {
			return err
		}
		return followEvents(cmd, client, revision, func(e *cluster.Event) error {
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
		if format == formatJSON || more {
			if err := printRefusal(w, r, format); err != nil {
				return err
			}
			continue
		}
		rows = append(rows, []string{
			toldText(r.Last), lockText(r.Lock), kindText(&r.RefusedToken), numberText(r.Offered), numberText(r.Seen), number(uint64(r.Count)),
			cmp.Or(r.Gate, "-"), cmp.Or(r.Place, "-"), cmp.Or(r.From, "-"),
		})
	}
	if format == formatJSON || more {
		return nil
	}
	return table(w, []string{"LAST", "LOCK", "KIND", "OFFERED", "SEEN", "TIMES", "GATE", "GATE IS", "OFFERED FROM"}, rows)
}

func printRefusal(w io.Writer, r *cluster.RefusalRecord, format string) error {
	if format == formatJSON {
		return printJSON(w, toRefusalJSON(r))
	}
	_, err := fmt.Fprintf(w, "%d  %s  %s  %s\n", r.Revision, toldText(r.Last), lockText(r.Lock), refusedText(&r.RefusedToken))
	return err
}

// refusedText says what was refused, where, and how often.
func refusedText(r *cluster.RefusedToken) string {
	text := fmt.Sprintf("%s: offered %s, seen %s, by gate %s", kindText(r), numberText(r.Offered), numberText(r.Seen), printable(cmp.Or(r.Gate, "-")))
	if r.Place != "" {
		text += " (" + printable(r.Place) + ")"
	}
	if r.From != "" {
		text += ", from " + printable(r.From)
	}
	if r.Count > 1 {
		text += fmt.Sprintf("  %d times", r.Count)
	}
	return text
}

func kindText(r *cluster.RefusedToken) string {
	if r.Ahead {
		return printable(string(r.Kind)) + ", NEVER MINTED HERE"
	}
	return printable(string(r.Kind))
}

func lockText(name string) string {
	if name == "" {
		return "-"
	}
	return quoted(name)
}

func numberText(t fence.Token) string {
	if t.IsZero() {
		return "-"
	}
	return number(t.Number)
}

func toRefusalJSON(r *cluster.RefusalRecord) refusalJSON {
	text := func(t fence.Token) string {
		if t.IsZero() {
			return ""
		}
		return t.String()
	}
	return refusalJSON{
		Revision: number(r.Revision), ClockMS: millis(r.Clock), Lock: r.Lock, Gate: r.Gate, Use: r.Use, Kind: string(r.Kind),
		Offered: text(r.Offered), Seen: text(r.Seen), Place: r.Place, From: r.From, Peer: r.Peer, Count: r.Count, New: r.New,
		First: toldText(r.First), Last: toldText(r.Last), Ahead: r.Ahead,
	}
}
