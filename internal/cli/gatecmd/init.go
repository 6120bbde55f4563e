package gatecmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/flags"
	"holdfast/internal/cli/gateopen"
	"holdfast/internal/cli/output"
)

// A resultJSON is what gate init and gate arm print with -o json.
type resultJSON struct {
	Gate  string `json:"gate"`
	Lock  string `json:"lock"`
	Token string `json:"token,omitempty"`
}

func initCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init --kind KIND --lock NAME",
		Short: "Create the gate of a resource",
		Long: `Checks that the resource can fence, and creates the gate's record there. An
existing gate keeps its marks. No lock service is contacted.

  file      creates the directory .NAME.holdfast beside the file
  sqlite    creates the database if needed, switches it to WAL mode, adds tables
  postgres  adds tables and functions; guard a table with 'gate sql install'
  mariadb   adds tables
  redis     creates the gate's key
  s3        creates the object, or takes over an existing one with --adopt
  http      checks the running gate, which creates its own marks

Only writes that go through the gate are fenced.

Exit codes:
  0        the gate exists
  1        the resource cannot fence or cannot be reached; stderr says why
  64       bad usage, or the resource is guarded for another lock
  66       no such directory, or no HTTP gate for this lock`,
		Example: "  holdfast gate init --kind file --path summary.json --lock invoices\n" +
			"  holdfast gate init --kind s3 --endpoint https://s3.example.com/shop/prices.json --lock prices --adopt",
		Args: flags.ExactArgs(),
	}
	target := gateopen.AddFlags(cmd)
	target.Config.Create = true
	flags.AddBool(cmd.Flags(), &target.Config.Adopt, "adopt", "s3: take over an existing object; its readers must then skip the gate's header")
	format := flags.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		_, closeGate, err := target.Open(cmd)
		if err != nil {
			return err
		}
		closeGate()
		if *format == flags.FormatJSON {
			return output.JSON(cmd.OutOrStdout(), resultJSON{Gate: target.Label(), Lock: target.Config.Lock})
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "gate %s is ready for lock %s\n", target.Label(), output.Quote(target.Config.Lock))
		return err
	}
	return cmd
}
