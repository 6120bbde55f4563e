package backend

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/foreign"
	"holdfast/cmd/internal/pgoperator"
	"holdfast/engine/cluster"
	"holdfast/internal/base/input/pgaddr"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
)

// An Operator is a server or a PostgreSQL database, as the lock and job commands see it.
type Operator struct {
	LockAdmin
	JobAdmin
	LockChecker
	// Address selects the service in a suggested command. It has no password.
	Address string
	// Timeout is how long one call may take.
	Timeout time.Duration
	// Server serves the commands and flags that are refused with an engine, where it is nil.
	Server *cluster.Client
}

// LockAdmin has the methods of [cluster.Client] for locks.
type LockAdmin interface {
	Get(ctx context.Context, name string, o cluster.GetOptions) (*cluster.Lock, error)
	List(ctx context.Context, prefix string, o cluster.ListOptions) iter.Seq2[*cluster.Lock, error]
	History(ctx context.Context, name string) (cluster.History, error)
	Revoke(ctx context.Context, name string, grant uint64, o cluster.RevokeOptions) (*cluster.Revoked, error)
	ClearRun(ctx context.Context, name, key, by string) (*cluster.Run, error)
	Queues(ctx context.Context) (*cluster.QueueReport, error)
}

// JobAdmin has the methods of [cluster.Client] for jobs.
type JobAdmin interface {
	Jobs(ctx context.Context, f cluster.JobFilter) iter.Seq2[*cluster.Job, error]
	SetJob(ctx context.Context, name string, s cluster.Schedule, by string) (*cluster.Job, []time.Time, error)
	RetireJob(ctx context.Context, name, by string) error
	DismissFailures(ctx context.Context, name string, key *string, by string) (int, error)
}

// AddDatabaseFlag lets an operator's command work on the PostgreSQL engine.
func AddDatabaseFlag(cmd *cobra.Command) {
	cmd.Flags().String("engine", "", "`address` of a PostgreSQL database to use instead of a Holdfast server (default $"+flags.EnvEngine+")")
}

// WithOperator calls use with the service that the command line selects, and then disconnects.
func WithOperator(cmd *cobra.Command, use func(Operator) error) error {
	system, err := selectDatabase(cmd)
	if err != nil {
		return err
	}
	if system != nil {
		return withDatabase(cmd, system, use)
	}
	servers, err := remote.Servers(cmd)
	if err != nil {
		return err
	}
	return remote.WithClient(cmd, func(c *cluster.Client) error {
		return use(Operator{
			LockAdmin: c, JobAdmin: c, LockChecker: serverChecker{c},
			Address: servers, Timeout: remote.CallTimeout, Server: c,
		})
	})
}

// CallOperator is [WithOperator] for requests that must be answered within the service's timeout.
func CallOperator(cmd *cobra.Command, request func(context.Context, Operator) error) error {
	return WithOperator(cmd, func(o Operator) error {
		ctx, cancel := context.WithTimeout(cmd.Context(), o.Timeout)
		defer cancel()
		return request(ctx, o)
	})
}

// selectDatabase returns the database that cmd should use, or nil for a Holdfast server.
func selectDatabase(cmd *cobra.Command) (*foreign.System, error) {
	if flags.Lookup(cmd, "engine") == nil || !flags.Changed(cmd, "engine") && flags.ValueOrEnv(cmd, "server") != "" {
		return nil, nil
	}
	secure, err := remote.TLSConfig(cmd, diag.Printer(cmd))
	if err != nil {
		return nil, err
	}
	system, err := remote.Engine(cmd, secure)
	if system != nil && !system.KeepsRuns {
		return nil, exit.Usagef("--engine or %s names %s, but %s needs a Holdfast server or PostgreSQL; give --server", flags.EnvEngine, system.Name, cmd.CommandPath())
	}
	return system, err
}

func withDatabase(cmd *cobra.Command, system *foreign.System, use func(Operator) error) error {
	err := system.WithRuns(func(s pgruns.Store) error {
		c := pgoperator.Client{Store: s}
		return use(Operator{
			LockAdmin: c, JobAdmin: c, LockChecker: c, Address: suggestedAddress(cmd), Timeout: pgruns.CallTimeout,
		})
	})
	if errors.Is(err, foreign.ErrNotPrimary) {
		return exit.WithCode(exit.Unreachable, errors.New(system.StandbyAdvice()))
	}
	// Only a failure of the database has a cause. A refusal reads as it does from a server.
	if e, ok := errors.AsType[*driver.Error](err); ok && e.Err != nil {
		return remote.EngineError(system, err)
	}
	return err
}

func suggestedAddress(cmd *cobra.Command) string {
	if !flags.Changed(cmd, "engine") {
		return remote.DefaultServer // needs no flag, because the next command reads the same variable
	}
	text := flags.ValueOrEnv(cmd, "engine")
	if a, err := pgaddr.Parse(text); err != nil || a.HasSecret() {
		return "postgres://…"
	}
	return text
}
