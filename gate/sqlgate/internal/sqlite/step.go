package sqlite

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"holdfast/fence"
	"holdfast/gate/sqlgate/internal/core"
)

// patient runs a read that another connection may be in the way of for a
// moment (SQLite: while a log is recovered or removed).
func (g *Gate) patient(ctx context.Context, t fence.Token, read func(context.Context) error) error {
	bounded, cancel := context.WithTimeout(ctx, g.Bound)
	defer cancel()
	err := core.Retry(bounded, g.dialect.busy, false, func() error { return read(bounded) })
	if g.dialect.busy(err) {
		return core.ReadersBlocked(g.Guard.Gate, t, err)
	}
	return err
}

// step runs do with the right to write and commits. It waits for the right at
// most for the gate's bound, and do has as long again.
func (g *Gate) step(ctx context.Context, conn *sql.Conn, t fence.Token, urgent bool, do func(context.Context) error) (err error) {
	waiting, cancel := context.WithTimeout(ctx, g.Bound)
	defer cancel()
	w, err := g.dialect.begin(waiting, conn, urgent)
	if err != nil {
		if g.dialect.busy(err) || waiting.Err() != nil {
			if ctx.Err() != nil {
				err = fmt.Errorf("%w: %w", context.Cause(ctx), err)
			}
			return g.undrained(ctx, conn, t, err)
		}
		return fmt.Errorf("gate %s: %w", g.Guard.Gate, err)
	}
	defer func() {
		// What went wrong in ending says nothing about what was done, but
		// the connection is thrown away.
		if ending := w.end(); ending != nil {
			core.Release(conn, ending)
		}
	}()
	working, cancelWork := context.WithTimeout(ctx, g.Bound)
	defer cancelWork()
	g.Reached(ctx, core.PointLocked)
	if err := do(working); err != nil {
		return err
	}
	if err := working.Err(); err != nil {
		return fmt.Errorf("gate %s: nothing was written: %w", g.Guard.Gate, err)
	}
	g.Reached(ctx, core.PointUncommitted)
	if err := w.commit(); err != nil {
		return fmt.Errorf("gate %s: commit: %w", g.Guard.Gate, err)
	}
	return nil
}

// undrained says who keeps the gate from writing, as far as it can be known:
// what a writer has not committed nobody else sees, but with a lawful token it
// is the holder of the mark.
func (g *Gate) undrained(ctx context.Context, conn *sql.Conn, t fence.Token, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(g.Bound, time.Second))
	defer cancel()
	by := "a writer of the same database that has not ended its transaction"
	if s, err := g.state(ctx, conn); err == nil && core.DescribeMarks(s) != "" {
		by += ", most likely the holder of " + core.DescribeMarks(s)
	}
	return &fence.UndrainedError{Gate: g.Guard.Gate, Offered: t, By: by, Err: cause}
}
