package lockcmd

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/engine/cluster"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/flags"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/remote"
	"holdfast/internal/cli/render"
)

func lockWatchCmd() *cobra.Command {
	var prefix, after string
	cmd := &cobra.Command{
		Use:   "watch [NAME]",
		Short: "Follow what happens to locks, until interrupted",
		Long: `Prints each change of a lock (or of all, or of those with --prefix) as it
happens, until it is interrupted (then it exits with 0). It goes on without a
gap when the service restarts or cannot be reached for a while, and says so on
stderr. --after REV begins after a revision that was seen before; if the service
no longer keeps the events since, it says so and exits with 1. -o json prints
one object a line.

` + exit.Help,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				return flags.ExactArgs("[NAME]")(cmd, args)
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", "watch the locks whose names begin with `PREFIX`")
	cmd.Flags().StringVar(&after, "after", "", "begin after this `revision` (default: now)")
	format := flags.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o := cluster.WatchOptions{Prefix: prefix}
		if len(args) == 1 {
			o.Lock = args[0]
			if err := flags.CheckLockName(o.Lock); err != nil {
				return err
			}
		}
		if prefix != "" {
			if err := flags.CheckLockName(prefix); err != nil {
				return err
			}
		}
		if o.Lock != "" && prefix != "" {
			return exit.Usagef("NAME and --prefix exclude each other: give one of them")
		}
		if cmd.Flags().Changed("after") {
			n, err := strconv.ParseUint(after, 10, 64)
			if err != nil {
				return exit.Usagef("--after %q: want a revision, a whole number from 0, as an event shows it", after)
			}
			o.After = &n
		}
		return watchLocks(cmd, o, *format)
	}
	return cmd
}

func watchLocks(cmd *cobra.Command, o cluster.WatchOptions, format string) error {
	client, closeClient, err := remote.DialReporting(cmd, &remote.OutageReporter{W: cmd.ErrOrStderr()})
	if err != nil {
		return err
	}
	defer closeClient()
	err = remote.Follow(cmd, client, &o, func(e *cluster.Event) error { return printEvent(cmd.OutOrStdout(), e, format) })
	if errors.Is(err, cluster.ErrCompacted) {
		return exit.WithCode(exit.Failure, fmt.Errorf("events after revision %s are no longer kept: look at the present state with 'holdfast lock list', and watch without --after", revisionText(o.After)))
	}
	return err
}

func revisionText(r *uint64) string {
	if r == nil {
		return "now"
	}
	return output.Number(*r)
}

func printEvent(w io.Writer, e *cluster.Event, format string) error {
	if format == flags.FormatJSON {
		return output.JSON(w, render.ToEventJSON(e))
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%d  %-9s %s", e.Revision, e.Kind, output.Quote(e.Lock))
	if e.Grant != 0 {
		fmt.Fprintf(&b, "  grant %d", e.Grant)
	}
	if e.SessionID != 0 {
		fmt.Fprintf(&b, "  %s", output.HolderName(e.Label, e.Host, e.SessionID))
	}
	if e.Cause != "" {
		fmt.Fprintf(&b, "  (%s)", e.Cause)
	}
	if e.By != "" {
		fmt.Fprintf(&b, "  by %s", output.Printable(e.By))
	}
	if e.Audit != nil {
		fmt.Fprintf(&b, "  %s", render.AuditText(e.Audit))
	}
	if e.Refused != nil {
		fmt.Fprintf(&b, "  %s", render.RefusedText(e.Refused))
	}
	if e.HasValue {
		fmt.Fprintf(&b, "  value %s", output.Value(e.Value))
	}
	_, err := fmt.Fprintln(w, b.String())
	return err
}
