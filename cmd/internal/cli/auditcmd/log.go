package auditcmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/engine/cluster"
)

// maxRecords is how many records of each kind the service keeps.
const maxRecords = 1000

// A recordLog describes how to fetch and print records of type R, whose JSON form is J.
type recordLog[R, J any] struct {
	fetch     func(*cluster.Client, context.Context, uint32) ([]R, uint64, error)
	fromEvent func(*cluster.Event) *R // nil for other events
	toJSON    func(*R) J
	line      func(*R) string // with --follow
	header    []string
	row       func(*R) []string
	ifEmpty   string // a note under an empty table, or ""
}

func (l recordLog[R, J]) command(use, short, long string) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Args: flags.ExactArgs(), Long: long + `

--follow prints new records until interrupted, and then exits with 0.
-o json prints one object per line.

` + exit.HelpFor("")}
	limit, follow := 100, false
	cmd.Flags().Var(flags.Int(&limit, 1, maxRecords), "limit", "maximum number of records, 1 to 1000")
	flags.AddBool(cmd.Flags(), &follow, "follow", "keep printing new records")
	format := flags.AddOutput(cmd)
	remote.AddServerFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client, closeClient, err := remote.DialReporting(cmd, &remote.OutageReporter{W: cmd.ErrOrStderr()})
		if err != nil {
			return err
		}
		defer closeClient()
		ctx, cancel := context.WithTimeout(cmd.Context(), remote.CallTimeout)
		defer cancel()
		records, revision, err := l.fetch(client, ctx, uint32(limit))
		if err != nil {
			return err
		}
		w := cmd.OutOrStdout()
		if *format == flags.FormatText && !follow {
			return l.printTable(cmd, records)
		}
		for _, r := range records {
			if err := l.print(w, &r, *format); err != nil {
				return err
			}
		}
		if !follow {
			return nil
		}
		return remote.Follow(cmd, client, &cluster.WatchOptions{After: &revision}, func(e *cluster.Event) error {
			return l.print(w, l.fromEvent(e), *format)
		})
	}
	return cmd
}

func (l recordLog[R, J]) printTable(cmd *cobra.Command, records []R) error {
	var rows [][]string
	for _, r := range records {
		rows = append(rows, l.row(&r))
	}
	if err := output.Table(cmd.OutOrStdout(), l.header, rows); err != nil {
		return err
	}
	if len(rows) == 0 && l.ifEmpty != "" {
		// Scripts count the lines of standard output.
		fmt.Fprintln(cmd.ErrOrStderr(), l.ifEmpty)
	}
	return nil
}

func (l recordLog[R, J]) print(w io.Writer, r *R, format string) error {
	switch {
	case r == nil:
		return nil
	case format == flags.FormatJSON:
		return output.JSON(w, l.toJSON(r))
	}
	_, err := fmt.Fprintln(w, l.line(r))
	return err
}
