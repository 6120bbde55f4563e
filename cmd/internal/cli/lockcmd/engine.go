package lockcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
	"holdfast/internal/foreign"
	"holdfast/internal/pgruns"
)

// databaseTimeout bounds a read, which counts all the keys of a lock.
const databaseTimeout = 30 * time.Second

// addEngineFlag lets cmd work on the PostgreSQL engine.
func addEngineFlag(cmd *cobra.Command) {
	cmd.Flags().String("engine", "", "`address` of a PostgreSQL database to use instead of a Holdfast server (default $"+flags.EnvEngine+")")
}

// selectedEngine returns the database that cmd should use, or nil for a Holdfast server.
func selectedEngine(cmd *cobra.Command) (*foreign.System, error) {
	if !flags.Changed(cmd, "engine") && flags.ValueOrEnv(cmd, "server") != "" {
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

func withRuns(cmd *cobra.Command, system *foreign.System, use func(context.Context, pgruns.Store) error) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), databaseTimeout)
	defer cancel()
	if err := system.WithRuns(func(s pgruns.Store) error { return use(ctx, s) }); err != nil {
		return remote.EngineError(system, err)
	}
	return nil
}

// getFromEngine reads a lock, which need not exist.
func getFromEngine(cmd *cobra.Command, system *foreign.System, name string) (l *cluster.Lock, err error) {
	err = withRuns(cmd, system, func(ctx context.Context, s pgruns.Store) error {
		found, err := s.Lock(ctx, name)
		l = &cluster.Lock{Name: name, Waiters: found.Waiters, Runs: found.Runs, RunCount: found.RunCount, LastSuccess: found.LastSuccess}
		if h := found.Holder; h != nil && err == nil {
			holder := cluster.Holder{Grant: h.Number, Label: h.Label, Host: h.Host, Held: h.Held, LastHeard: &h.LastHeard, TTLLeft: h.TTL - h.LastHeard}
			holder.Token, err = pgruns.Token(name, h.Number, h.Domain, h.Incarnation)
			l.Holders = append(l.Holders, holder)
		}
		return err
	})
	return l, err
}

// clearOnEngine forgets the run of a key, and returns it.
func clearOnEngine(cmd *cobra.Command, system *foreign.System, name, key string) (run *cluster.Run, err error) {
	err = withRuns(cmd, system, func(ctx context.Context, s pgruns.Store) (err error) {
		run, err = s.Clear(ctx, name, key)
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case run == nil:
		return nil, exit.WithCode(exit.Missing, fmt.Errorf("lock %q remembers no run of key %q", name, key))
	case run.Outcome == cluster.RunRunning:
		return nil, fmt.Errorf("%s: wait for its end", render.RunText(*run))
	}
	return run, nil
}
