package sqlgate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"holdfast/fence"
)

// Do writes to the guarded data unless t is stale. It
//
//  1. arms the gate with t if necessary;
//  2. begins a transaction with opts (nil selects the database's defaults), whose
//     first statement refuses t if a newer token was armed, and calls fn;
//  3. commits. During the commit, the server verifies the mark and locks it until
//     the transaction ends. This is safe at every isolation level.
//
// fn reads and writes through tx, and must not commit or roll back. It holds none of
// the gate's locks, so another holder can raise the mark while fn is paused; step 3
// then fails with a [*fence.StaleError]. Rows written by fn stay locked until the
// server ends the transaction, after half of Config.Bound of idle time. Statements
// wait at most Config.Bound for row locks.
//
// If Do fails, nothing was written, unless the error wraps [ErrOutcomeUnknown]. If
// the connection breaks during the commit, Do asks the server for the outcome. It
// remains unknown if the server crashed or failed over meanwhile, or if synchronous
// standbys do not confirm the commit.
//
// An error from fn is returned unchanged, or joined with a refusal if the server
// ended the transaction and t is now stale, or with [ErrAborted] if it reports the
// loss of the connection. A refusal wraps [fence.ErrRefused] or [fence.ErrMalformed].
// A serialization failure or deadlock at commit wraps [ErrChanged]; call Do again.
//
// To write under several locks, pass tx to [Postgres.Carry] of their gates. For a
// transaction that an ORM begins, see [Postgres.DoTx].
func (g *Postgres) Do(ctx context.Context, t fence.Token, opts *sql.TxOptions, fn func(ctx context.Context, tx *sql.Tx) error) error {
	switch {
	case fn == nil:
		return errors.New("sqlgate: Do called with a nil function")
	case opts != nil && opts.ReadOnly:
		return errors.New("sqlgate: Do is for writes: a read-only transaction needs no gate, only Arm")
	}
	return g.Through(ctx, t, func(ctx context.Context, s Script) (end Ending) {
		err := g.withConn(ctx, t, func(conn *sql.Conn) error {
			if end = g.transact(ctx, conn, s, opts, s.track(fn)); end.Lost {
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
	return g.judgeBy(ctx, rowQuery(q), t, use)
}

func (g *Postgres) judgeBy(ctx context.Context, query RowQuery, t fence.Token, use fence.Use) (fence.Verdict, record, error) {
	ctx, cancel := context.WithTimeout(ctx, g.bound)
	defer cancel()
	var (
		r             record
		active        string
		number        sql.NullInt64
		token, intent sql.NullString
		standby       bool
	)
	err := query(ctx, g.sql.load, []any{g.guard.Lock, t.Domain.String(), int64(t.Slot)}, &active, &number, &token, &intent, &standby, &r.guarded, &r.synchronous)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return fence.Refuse, r, g.damaged("the row of lock %q is missing", g.guard.Lock)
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
