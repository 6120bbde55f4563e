package lockcmd

import (
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

func lockQueuesCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "queues",
		Short: "Show queue lengths, the oldest waiters and possible deadlocks",
		Long: `Lists the 100 queues with the oldest waiters, and sessions that have waited for
each other in a cycle for 10 seconds. The service never breaks such a cycle: stop
one of the clients, or use 'holdfast lock revoke'. The PostgreSQL engine does not
detect cycles.

` + exit.Help,
		Args: flags.ExactArgs(),
	}
	format := flags.AddOutput(cmd)
	backend.AddDatabaseFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return backend.WithOperator(cmd, func(client backend.Operator) error {
			report, err := client.Queues(cmd.Context())
			if err != nil {
				return err
			}
			findsDeadlocks := client.Server != nil
			if *format == flags.FormatJSON {
				return output.JSON(cmd.OutOrStdout(), queuesJSON(report, findsDeadlocks))
			}
			return printQueues(cmd.OutOrStdout(), report, findsDeadlocks)
		})
	}
	return cmd
}

func printQueues(out io.Writer, r *cluster.QueueReport, findsDeadlocks bool) error {
	text := &strings.Builder{}
	deadlocks := "not detected on PostgreSQL"
	if findsDeadlocks {
		deadlocks = strconv.Itoa(r.DeadlockCount)
	}
	fmt.Fprintf(text, "waiters: %d, queues: %d, longest queue: %d, possible deadlocks: %s\n",
		r.Waiters, r.QueueCount, r.LongestQueue, deadlocks)
	if r.Incomplete {
		text.WriteString("these are lower bounds: there are too many queues or holders to examine them all\n")
	}
	for _, d := range r.Deadlocks {
		fmt.Fprintf(text, "possible deadlock of %d locks:\n", d.Length)
		for _, s := range d.Steps {
			fmt.Fprintf(text, "  session %d (%s) holds %s and has waited %s for %s\n",
				s.Waiter.SessionID, render.WaiterName(s.Waiter), output.Quote(s.Holds), output.Duration(s.Waiter.Waited), output.Quote(s.WaitsFor))
		}
	}
	if _, err := io.WriteString(out, text.String()); err != nil || len(r.Queues) == 0 {
		return err
	}
	var rows [][]string
	for _, q := range r.Queues {
		rows = append(rows, []string{q.Lock, strconv.Itoa(q.Waiters), output.Duration(q.Oldest.Waited), render.WaiterName(q.Oldest)})
	}
	return output.Table(out, []string{"NAME", "WAITERS", "WAITED", "OLDEST WAITER"}, rows)
}

func queuesJSON(r *cluster.QueueReport, findsDeadlocks bool) any {
	type object = map[string]any
	waiter := func(w cluster.Waiter) object {
		out := object{"session": output.Number(w.SessionID), "label": w.Label, "host": w.Host, "waited_ms": output.Millis(w.Waited)}
		if w.Identity != "" {
			out["identity"] = w.Identity
		}
		return out
	}
	queues, deadlocks := []object{}, []object{}
	for _, q := range r.Queues {
		queues = append(queues, object{"lock": q.Lock, "waiters": q.Waiters, "oldest": waiter(q.Oldest)})
	}
	for _, d := range r.Deadlocks {
		var steps []object
		for _, s := range d.Steps {
			steps = append(steps, object{"waiter": waiter(s.Waiter), "holds": s.Holds, "waits_for": s.WaitsFor})
		}
		deadlocks = append(deadlocks, object{"length": d.Length, "steps": steps})
	}
	var deadlockCount *int
	if findsDeadlocks {
		deadlockCount = &r.DeadlockCount
	}
	return object{
		"waiters": r.Waiters, "queue_count": r.QueueCount, "longest_queue": r.LongestQueue, "queues": queues,
		"deadlock_count": deadlockCount, "deadlocks": deadlocks, "incomplete": r.Incomplete,
	}
}
