package gatecmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"holdfast"
	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/engine/cluster"
	"holdfast/fence"
)

// A MovedJSON is what gate move -o json prints.
type MovedJSON struct {
	Lock  string `json:"lock"`
	From  string `json:"from_domain"`
	To    string `json:"to_domain"`
	Token string `json:"token"`
}

func gateMoveCmd() *cobra.Command {
	wait := remote.CallTimeout
	cmd := &cobra.Command{
		Use:   "move --kind KIND --lock NAME",
		Short: "Move a gate to another lock service",
		Long: `Moves a gate to the lock service given by --server or --engine. The gate then
accepts only that service's tokens.

The command reads the gate's marks, acquires the lock from the new service, and
updates the gate atomically if the marks are unchanged. If they changed, nothing is
moved and you can run it again. The old marks are kept, and apply if the gate is
moved back. A Holdfast server records the move as an operator call in its audit
log (holdfast audit); other engines have no audit log.

Stop writers that use the old service first: the gate refuses them as soon as it
has moved.

--all moves every lock of a PostgreSQL database, as after copying production data
to staging, and clears the columns of --row-token guards. It acquires only the lock
` + moveAllLock + `. It leaves the locks that have used the new service
before, lists them and exits with 1: move those with --lock.

` + exit.HelpFor("the resource has no gate for this lock") + `
  75       the lock is held at the new service`,
		Example: `  holdfast gate move --kind sqlite --path /srv/shop.db --lock invoices --server 127.0.0.1:7433
  holdfast gate move --kind sqlite --path /srv/shop.db --lock invoices --engine etcd://127.0.0.1
  holdfast gate move --kind postgres --dsn postgres://owner@localhost/staging --all`,
		Args: flags.ExactArgs(),
	}
	target := gateopen.AddFlags(cmd)
	cmd.Flags().Var(flags.Duration(&wait, time.Millisecond, time.Hour), "wait", "how long to wait for the lock")
	remote.AddServerFlags(cmd)
	remote.AddEngineFlag(cmd)
	remote.AddOperatorFlag(cmd)
	format := flags.AddOutput(cmd)
	var all bool
	flags.AddBool(cmd.Flags(), &all, "all", "postgres: move every lock of the database, in place of --lock")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if all {
			return runMoveAll(cmd, target, wait, *format == flags.FormatJSON)
		}
		g, closing, err := target.Open(cmd)
		if err != nil {
			return err
		}
		defer closing()
		home, err := openHome(cmd, target.Slots)
		if err != nil {
			return err
		}
		defer home.close()
		m, err := moveGate(cmd.Context(), home, g, target, wait)
		if err != nil {
			return err
		}
		text := fmt.Sprintf("the gate of lock %s has moved from domain %s to %s; its mark there is %d", output.Quote(m.Token.Lock), m.From, m.To, m.Token.Number)
		return flags.PrintResult(cmd, *format, MovedJSON{Lock: m.Token.Lock, From: m.From.String(), To: m.To.String(), Token: m.Token.String()}, text)
	}
	return cmd
}

// A home is the lock service that a gate moves to.
type home struct {
	acquire func(ctx context.Context, lock string) (*holdfast.Grant, error)
	// audited makes the move, and has it in the service's audit if there is one.
	audited func(ctx context.Context, m cluster.GateMove, move func(context.Context) error) error
	close   func()
}

func openHome(cmd *cobra.Command, slots int) (*home, error) {
	secure, err := remote.TLSConfig(cmd, diag.Printer(cmd))
	if err != nil {
		return nil, err
	}
	system, err := remote.Engine(cmd, secure)
	switch {
	case err != nil:
		return nil, err
	case system == nil:
		client, err := remote.Dial(cmd)
		if err != nil {
			return nil, err
		}
		return &home{func(ctx context.Context, lock string) (*holdfast.Grant, error) {
			return client.Acquire(ctx, lock, cluster.AcquireOptions{Limit: uint32(slots)})
		}, client.MoveGate, func() { remote.Close(client) }}, nil
	case !system.Fenced:
		return nil, exit.Usagef("--engine: %s has no fencing tokens, so it cannot be used with a gate", system.Name)
	case slots > 1:
		return nil, exit.Usagef("--slots: only Holdfast's own server has permits")
	}
	line, err := system.Open(cmd.Context(), &holdfast.Options{Label: "holdfast gate move", Host: remote.HostName()})
	if err != nil {
		return nil, remote.EngineError(system, err)
	}
	return &home{func(ctx context.Context, lock string) (*holdfast.Grant, error) {
		g, err := line.Fenced.Acquire(ctx, lock)
		if err != nil {
			return nil, remote.EngineError(system, err)
		}
		return g, nil
	}, func(ctx context.Context, _ cluster.GateMove, move func(context.Context) error) error {
		return move(ctx)
	}, func() {
		_ = line.Close(context.Background()) // the lock is released, or said not to be
	}}, nil
}

// moveGate reads the gate's state first, so that the token is minted after the
// move began (E4).
func moveGate(ctx context.Context, to *home, g gateopen.Gate, o *gateopen.Flags, wait time.Duration) (m fence.Move, err error) {
	reading, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	s, err := g.Show(reading)
	if err != nil {
		return m, err
	}
	if s.Active == (fence.Domain{}) {
		return m, errors.New("nothing to move: the gate has seen no token yet; acquire the lock from the new service and arm the gate")
	}
	grant, err := to.acquireWithin(ctx, o.Config.Lock, wait)
	if err != nil {
		return m, err
	}
	defer func() {
		if ending := release(grant); ending != nil && err == nil {
			err = fmt.Errorf("the gate was moved, but the lock is held until its lease expires: %w", ending)
		}
	}()
	m = fence.Move{From: s.Active, Expected: s.Tokens(s.Active), To: grant.Token().Domain, Token: grant.Token()}
	if m.From == m.To {
		return m, fmt.Errorf("nothing to move: the gate belongs to this service already (domain %s)", m.To)
	}
	return m, to.audited(ctx, cluster.GateMove{Gate: o.Label(), From: m.From, Token: m.Token, By: remote.OperatorName()},
		func(ctx context.Context) error { return g.Move(ctx, m) })
}

func (to *home) acquireWithin(ctx context.Context, lock string, wait time.Duration) (*holdfast.Grant, error) {
	waiting, cancelWait := context.WithTimeout(ctx, wait)
	defer cancelWait()
	grant, err := to.acquire(waiting, lock)
	if err != nil {
		if waiting.Err() != nil && ctx.Err() == nil {
			err = exit.WithCode(exit.Conflict, fmt.Errorf("nothing was moved: lock %s was not granted within %s: %w", output.Quote(lock), output.Duration(wait), err))
		}
		return nil, err
	}
	return grant, nil
}

func release(g *holdfast.Grant) error {
	ctx, cancel := context.WithTimeout(context.Background(), remote.CallTimeout)
	defer cancel()
	return g.Release(ctx)
}
