package lockcmd

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

func lockWatchCmd() *cobra.Command {
	var prefix, after string
	cmd := &cobra.Command{
		Use:   "watch [NAME]",
		Short: "Print changes to locks until interrupted",
		Long: `Prints each change to one lock, to the locks that match --prefix, or to all locks.
It exits with 0 when interrupted. After a restart or an outage of the service it
resumes without missing events, and reports this on stderr. --after REV starts
after an earlier revision, and exits with 1 if the service no longer has those
events. -o json prints one object per line.

` + exit.Help,
		Args: flags.OptionalArg("NAME"),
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
			return exit.Usagef("NAME and --prefix cannot be combined")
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
		return exit.WithCode(exit.Failure, fmt.Errorf("events after revision %s are no longer kept: read the current state with 'holdfast lock list', then watch without --after", revisionText(o.After)))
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
	if e.OnceFor != "" {
		fmt.Fprintf(&b, "  for %q", e.OnceFor)
	}
	if e.Failed {
		b.WriteString("  failed")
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
	if !e.Time.IsZero() {
		fmt.Fprintf(&b, "  at %s", e.Time.Local().Format(time.DateTime+" MST"))
	}
	_, err := fmt.Fprintln(w, b.String())
	return err
}
