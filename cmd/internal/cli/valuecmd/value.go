// Package valuecmd implements "holdfast value".
package valuecmd

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/engine/cluster"
)

// New returns the value command.
func New() *cobra.Command {
	cmd := flags.Group("value", "Read, write and delete the value of a lock", getCmd(), putCmd(), deleteCmd())
	remote.AddServerFlags(cmd)
	return cmd
}

const exitHelp = `Exit codes:
  0        success
  1        refused or failed, as when --if-revision or --token does not match
  64       invalid flags or arguments
  66       the lock has no value
  69       no server reachable
  75       the lock is in use, or a quota is reached`

type resultJSON struct {
	Lock     string  `json:"lock"`
	Revision string  `json:"revision"`
	Value    *[]byte `json:"value,omitempty"`
}

// call connects to the service and runs one request on the named lock.
func call(cmd *cobra.Command, name string, request func(context.Context, *cluster.Client) error) error {
	if err := flags.CheckLockName(name); err != nil {
		return err
	}
	return remote.Call(cmd, func(ctx context.Context, client *cluster.Client) error {
		err := request(ctx, client)
		if remote.IsNotFound(err) {
			return noValue(name)
		}
		return err
	})
}

func noValue(name string) error {
	return exit.WithCode(exit.Missing, fmt.Errorf("lock %q has no value", name))
}

func getCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "get NAME",
		Short: "Print the value of a lock",
		Long: `Prints the value of a lock. A pipe or a file receives the exact bytes; on a
terminal, control characters are escaped and a newline is added. With -o json the
value is base64, and comes with the revision to use for --if-revision.

` + exitHelp,
		Args: flags.ExactArgs("NAME"),
	}
	format := flags.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return call(cmd, args[0], func(ctx context.Context, client *cluster.Client) error {
			l, err := client.Get(ctx, args[0], cluster.GetOptions{QueueLimit: 1})
			switch w := cmd.OutOrStdout(); {
			case err != nil:
			case !l.HasValue:
				err = noValue(l.Name)
			case *format == flags.FormatJSON:
				err = output.JSON(w, resultJSON{l.Name, output.Number(l.ModifyRevision), output.OptionalBytes(true, l.Value)})
			case isTerminal(w):
				_, err = fmt.Fprintln(w, output.PrintableLines(string(l.Value)))
			default:
				_, err = w.Write(l.Value)
			}
			return err
		})
	}
	return cmd
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
