package sqlgate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"holdfast/fence"
)

// Do writes to the guarded data if t is not stale. It
//
//  1. arms the gate with t if it is not armed yet;
//  2. begins a transaction as opts say (nil: the database's defaults), whose
//     first statement refuses t if a newer token was armed, and calls fn with it;
//  3. commits. The server itself checks, as a part of the commit, that the
//     mark by which t was judged is still in force, and keeps it from being
//     raised until the transaction has ended. That is right at every isolation
//     level.
//
// fn reads and writes by tx and returns; it neither commits nor rolls back. It
// may be stopped: it holds no lock of the gate, so another holder can raise
// the mark meanwhile, and step 3 refuses t with a [*fence.StaleError]. Rows
// that fn has written are locked until the server ends the transaction, which
// it does when it has heard nothing for half of Config.Bound. A statement of
// fn waits for another transaction's row at most for Config.Bound.
//
// After an error nothing was written, except after [ErrOutcomeUnknown]; when
// the connection broke during the commit, Do asks the server what became of
// the transaction. The outcome is unknown if the server crashed or failed over
// meanwhile, or if its synchronous standbys do not confirm the commit.
// The error of fn is returned as it is, and joined with a
// refusal if the server had ended the transaction and t is stale by now. A
// refusal wraps [fence.ErrRefused] or [fence.ErrMalformed]. After a
// serialization failure or a deadlock at the commit the error wraps
// [ErrChanged]: call Do again.
func (g *Postgres) Do(ctx context.Context, t fence.Token, opts *sql.TxOptions, fn func(ctx context.Context, tx *sql.Tx) error) error {
	switch {
	case fn == nil:
		return errors.New("sqlgate: Do needs a function that writes")
	case opts != nil && opts.ReadOnly:
		return errors.New("sqlgate: Do is for writes: a read-only transaction needs no gate, only Arm")
	}
	return g.Through(ctx, t, func(ctx context.Context, s Script) (end Ending) {
		err := g.withConn(ctx, t, func(conn *sql.Conn) error {
			if end = g.transact(ctx, conn, s, opts, fn); end.Lost {
				return &brokenConn{end.Err}
			}
			if end.Err == nil {
				s.Confirm(end.Number, rowQuery(conn))
			}
			return nil
		})
		if end.Err == nil {
			end.Err = err // there was no connection
		}
		return end
	})
}

// attempt is the Transactor for any driver.
func (g *Postgres) attempt(ctx context.Context, conn *sql.Conn, s Script, opts *sql.TxOptions, fn func(context.Context, *sql.Tx) error) (end Ending) {
	tx, err := conn.BeginTx(ctx, opts)
	if err != nil {
		return Ending{Err: err, Lost: sqlState(err) == ""}
	}
	defer func() { // also when fn panics
		if failed := tx.Rollback(); failed != nil && !errors.Is(failed, sql.ErrTxDone) {
			end.Lost = true
		}
	}()
	var ignored string
	bounded, cancel := context.WithTimeout(ctx, s.Bound)
	defer cancel()
	if end.Err = tx.QueryRowContext(bounded, s.Enter, s.EnterArgs...).Scan(&end.Number, &ignored); end.Err != nil {
		return end
	}
	end.At = Working
	if end.Err = fn(ctx, tx); end.Err != nil {
		return end
	}
	g.reached(ctx, pointPlanned)
	end.At = Leaving
	if end.Err = tx.QueryRowContext(ctx, s.Leave, end.Number).Scan(&ignored); end.Err != nil {
		return end
	}
	g.reached(ctx, pointUncommitted)
	end.At = Committing
	end.Err = tx.Commit()
	end.Lost = end.Err != nil && sqlState(end.Err) == "" // no server sent that
	return end
}

func milliseconds(d time.Duration) string { return fmt.Sprintf("%dms", max(d.Milliseconds(), 1)) }

// judge reads the record and judges t by it.
func (g *Postgres) judge(ctx context.Context, q queryer, t fence.Token, use fence.Use) (fence.Verdict, record, error) {
	ctx, cancel := context.WithTimeout(ctx, g.bound)
	defer cancel()
	var (
		r             record
		active        string
		number        sql.NullInt64
		token, intent sql.NullString
		standby       bool
	)
	err := q.QueryRowContext(ctx, g.sql.load, g.guard.Lock, t.Domain.String(), int64(t.Slot)).Scan(&active, &number, &token, &intent, &standby, &r.guarded, &r.synchronous)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return fence.Refuse, r, g.damaged("the row of lock %q is gone", g.guard.Lock)
	case err != nil:
		return fence.Refuse, r, fmt.Errorf("gate %s: cannot read the mark: %w", g.guard.Gate, err)
	case standby:
		return fence.Refuse, r, fmt.Errorf("gate %s: %w", g.guard.Gate, cannot("this connection reached a standby, whose marks may be old: connect to the primary (target_session_attrs=read-write)"))
	}
	if err := g.parse(&r, active, number, token); err != nil {
		return fence.Refuse, r, err
	}
	verdict, err := g.verdict(r, intent, t, use)
	return verdict, r, err
}
