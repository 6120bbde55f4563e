package postgres

import (
	"context"
	"database/sql"
	"errors"

	"holdfast/fence"
)

// supersedeByStatements raises the mark from old to t in a schema of an older release, which
// has no procedure for that. Transactions there have an idle limit, so it ends only stalled ones.
func (g *Gate) supersedeByStatements(ctx context.Context, conn *sql.Conn, old, t fence.Token, use fence.Use) error {
	bounded, cancel := context.WithTimeout(ctx, g.Bound)
	defer cancel()
	if err := g.announce(bounded, conn, t); err != nil {
		return g.hindered(ctx, conn, t, err, nil)
	}
	err := g.exclusively(ctx, conn, t, func(ctx context.Context, tx *sql.Tx) error {
		return g.raise(ctx, tx, t, use)
	})
	if err == nil {
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), g.Bound)
		defer cancel()
		_, _ = conn.ExecContext(cleanup, g.sql.endStalled, old.String()) // this role may lack the right
	}
	return err
}

// announce commits the intent. It is for liveness only, so it need not be on
// disk, and a lower one that comes late does no harm.
func (g *Gate) announce(ctx context.Context, conn *sql.Conn, t fence.Token) error {
	return g.inTx(ctx, conn, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, g.sql.limit, serverLimit(ctx), "off"); err != nil {
			return err
		}
		_, err := tx.ExecContext(ctx, g.sql.announce, g.Guard.Lock, t.Domain.String(), int64(t.Slot), int64(t.Number), t.String())
		return err
	})
}

// raise makes t the mark of its slot, and its domain the active one if none
// was. Locks are taken in one order everywhere: the gate's row, then a mark.
func (g *Gate) raise(ctx context.Context, tx *sql.Tx, t fence.Token, use fence.Use) error {
	if _, err := tx.ExecContext(ctx, g.sql.pin, g.Guard.Lock, t.Domain.String()); err != nil {
		return err
	}
	for {
		r, err := g.locked(ctx, tx, t)
		if err != nil {
			return err
		}
		verdict, err := fence.Judge(g.Guard, r.Active, r.Seen, t, use)
		if err != nil || verdict == fence.Accept {
			return err
		}
		done, err := g.store(ctx, tx, t, !r.Seen.IsZero())
		if err != nil || done {
			return err
		}
		// Another session inserted the first mark meanwhile, so judge t again.
	}
}

// locked reads the record that t is judged by, and keeps others from changing
// it: the active domain by a shared lock, the mark by an exclusive one.
func (g *Gate) locked(ctx context.Context, tx *sql.Tx, t fence.Token) (r record, err error) {
	var active string
	err = tx.QueryRowContext(ctx, g.sql.lockGate, g.Guard.Lock).Scan(&active)
	if errors.Is(err, sql.ErrNoRows) {
		return r, g.Damaged("the row of lock %q is missing", g.Guard.Lock)
	}
	if err != nil {
		return r, err
	}
	var number sql.NullInt64
	var token sql.NullString
	err = tx.QueryRowContext(ctx, g.sql.lockMark, g.Guard.Lock, t.Domain.String(), int64(t.Slot)).Scan(&number, &token)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return r, err
	}
	return r, g.ParseRecord(&r.Record, active, number, token)
}
