package lockcmd

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/render"
)

const checkHelp = `Without a name, tells a monitor whether any lock is stuck, and lists those locks.
If none is, it prints nothing, so cron can run it too. A lock is stuck if:

  - a ShedLock job still holds it after its lockAtMostFor,
  - a client has waited for longer than --waited-over, or
  - a client has held it for longer than --held-over, which has no default.

The check skips what is meant to last: elections, shards, ShedLock's
lockAtLeastFor, and a client that waits while another runs its key. Use --except
for other long holds, such as that of a daemon under 'holdfast run'.

With a name, tells whether a job that uses --schedule or --once-for has succeeded
recently. The time counts from the end of the last successful run, whatever its key.

Exit codes:
  0        no lock is stuck, or the job has succeeded within that time
  1        a lock is stuck, the job has not succeeded, or the check failed
  64       invalid flags or arguments
  69       the server or database is not reachable`

func lockCheckCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check [NAME]",
		Short: "Exit with 1 if a lock is stuck, or a job has not succeeded recently",
		Long:  checkHelp,
		Example: `  holdfast lock check --held-over 1h --except daemons/
  holdfast lock check billing --succeeded-within 26h`,
		Args: flags.OptionalArg("NAME"),
	}
	var within time.Duration
	rule := stuckRule{waitedOver: 15 * time.Minute}
	fs := cmd.Flags()
	fs.Var(flags.Duration(&rule.heldOver, time.Millisecond, 0), "held-over", "report a hold that is longer than this")
	fs.Var(flags.Duration(&rule.waitedOver, time.Millisecond, 0), "waited-over", "report a wait that is longer than this")
	fs.StringVar(&rule.prefix, "prefix", "", "check only the locks that start with this `prefix`")
	fs.StringArrayVar(&rule.except, "except", nil, "skip the locks that start with this `prefix`; may be repeated")
	fs.Var(flags.Duration(&within, time.Millisecond, 0), "succeeded-within",
		"with a name, the greatest acceptable age of the last success")
	format := flags.AddOutput(cmd)
	backend.AddDatabaseFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			if within != 0 {
				return exit.Usagef("--succeeded-within needs the NAME of a job")
			}
			return checkLocks(cmd, rule, *format)
		}
		for _, name := range []string{"held-over", "waited-over", "prefix", "except"} {
			if flags.Changed(cmd, name) {
				return exit.Usagef("--%s takes no NAME: select the locks with --prefix", name)
			}
		}
		return checkSuccess(cmd, args[0], within, *format)
	}
	return cmd
}

func checkLocks(cmd *cobra.Command, rule stuckRule, format string) error {
	if err := rule.normalize(); err != nil {
		return err
	}
	return backend.WithOperator(cmd, func(o backend.Operator) error {
		locks, err := o.Suspects(cmd.Context(), rule.prefix, rule.heldOver, rule.waitedOver)
		if err != nil {
			return err
		}
		stuck, err := rule.findStuck(locks)
		if err != nil || len(stuck) == 0 {
			return err
		}
		if err := printStuck(cmd.OutOrStdout(), stuck, format, o.Address); err != nil {
			return err
		}
		return fmt.Errorf("stuck locks: %d; 'holdfast lock get NAME' shows how to free one", len(stuck))
	})
}

type stuckJSON struct {
	render.LockJSON
	Problems []problem `json:"problems"`
}

func printStuck(w io.Writer, stuck []stuckLock, format, address string) error {
	if format == flags.FormatJSON {
		for _, s := range stuck {
			if err := output.JSON(w, stuckJSON{render.ToLockJSON(s.Lock, address), s.problems}); err != nil {
				return err
			}
		}
		return nil
	}
	var rows [][]string
	for _, s := range stuck {
		var grant, holder, held string
		if h := s.holder; h != nil {
			grant = output.Number(h.Grant)
			holder = output.HolderName(h.Label, h.Host, h.SessionID)
			held = output.Duration(h.Held)
		}
		waited := ""
		if s.waited > 0 {
			waited = output.Duration(s.waited)
		}
		rows = append(rows, []string{output.Quote(s.Name), s.describe(), grant, holder, held, waited})
	}
	return output.Table(w, []string{"NAME", "PROBLEM", "GRANT", "HOLDER", "HELD", "WAITED"}, rows)
}
