package lockcmd

import (
	"context"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

func lockListCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list [PREFIX]",
		Short: "List the locks that are held, waited for, closed or have a value",
		Long: `Lists locks by name, optionally only those that start with PREFIX. A lock that
is free, open and has no value does not exist, and is not listed. -o json prints
one object per line.

With --etcd it lists the locks and elections of etcd clients instead, each with
its holder and its first waiters, and other keys with a lease, such as Patroni's
leader key.

` + exit.Help,
		Args: flags.OptionalArg("PREFIX"),
	}
	format := flags.AddOutput(cmd)
	backend.AddDatabaseFlag(cmd)
	var etcd bool
	flags.AddBool(cmd.Flags(), &etcd, "etcd", "list the locks of the etcd API")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if etcd {
			return backend.WithOperator(cmd, func(c backend.Operator) error { return listEtcdLocks(cmd, c.Server, strings.Join(args, ""), *format) })
		}
		prefix := ""
		if len(args) == 1 && args[0] != "" {
			prefix = args[0]
			if err := flags.CheckLockName(prefix); err != nil {
				return err
			}
		}
		return backend.WithOperator(cmd, func(c backend.Operator) error { return listLocks(cmd, c, prefix, *format) })
	}
	return cmd
}

func listLocks(cmd *cobra.Command, client backend.Operator, prefix, format string) error {
	out := cmd.OutOrStdout()
	var rows [][]string
	unhealthy := sync.OnceValues(func() (map[string]string, error) { return unhealthyJobs(cmd.Context(), client, prefix) })
	for l, err := range client.List(cmd.Context(), prefix, cluster.ListOptions{PageSize: 1000}) {
		if err != nil {
			return err
		}
		if format == flags.FormatJSON {
			if err := output.JSON(out, render.ToLockJSON(l, client.Address)); err != nil {
				return err
			}
			continue
		}
		row := render.LockRow(l)
		if l.RunCount > 0 {
			notes, err := unhealthy()
			if err != nil {
				return err
			}
			row[1] += notes[l.Name]
		}
		rows = append(rows, row)
	}
	if format == flags.FormatJSON {
		return nil
	}
	return render.Table(out, []string{"NAME", "STATE", "GRANT", render.IdentityColumn, "HOLDER", "HELD", "RENEWED", "WAITERS"}, rows)
}

// unhealthyJobs returns a note for each such job, whose last run may well have succeeded.
func unhealthyJobs(ctx context.Context, client backend.Operator, prefix string) (map[string]string, error) {
	notes := map[string]string{}
	for j, err := range client.Jobs(ctx, cluster.JobFilter{Prefix: prefix, Unhealthy: true}) {
		if err != nil {
			return nil, err
		}
		notes[j.Name] = " (job: " + render.JobState(j) + ")"
	}
	return notes, nil
}
