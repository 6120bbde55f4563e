package core

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"

	"holdfast/fence"
)

// Queryer is what a connection and a transaction have in common.
type Queryer interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// Exec runs a statement and discards its result.
func Exec(ctx context.Context, conn *sql.Conn, text string, args ...any) error {
	_, err := conn.ExecContext(ctx, text, args...)
	return err
}

// Release returns conn to its pool, or has it thrown away if err says that it
// is broken.
func Release(conn *sql.Conn, err error) {
	var broken *BrokenConnError
	if errors.As(err, &broken) {
		// Raw discards a connection for which the function returns ErrBadConn.
		_ = conn.Raw(func(any) error { return driver.ErrBadConn })
	}
	_ = conn.Close() // gives it back; ErrConnDone if it was discarded
}

// Connect takes a connection of the pool. A new one may find the database busy:
// SQLite, where the DSN sets the journal mode, or another program ends.
func Connect(ctx context.Context, db *sql.DB, busy func(error) bool) (conn *sql.Conn, err error) {
	if busy == nil {
		return db.Conn(ctx)
	}
	err = Retry(ctx, busy, false, func() error {
		conn, err = db.Conn(ctx)
		return err
	})
	return conn, err
}

// WithConn runs fn with a connection of the pool, waiting for one at most for
// the gate's bound.
func (g *Base) WithConn(ctx context.Context, t fence.Token, fn func(*sql.Conn) error) (err error) {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("gate %s: %w", g.Guard.Gate, err)
	}
	bounded, cancel := context.WithTimeout(ctx, g.Bound)
	defer cancel()
	conn, err := Connect(bounded, g.DB, g.Busy)
	if err != nil {
		if g.Busy != nil && g.Busy(err) {
			return ReadersBlocked(g.Guard.Gate, t, err)
		}
		if bounded.Err() != nil {
			if ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			by := fmt.Sprintf("this process: all %d connections of its pool are in use", g.DB.Stats().MaxOpenConnections)
			return &fence.UndrainedError{Gate: g.Guard.Gate, Offered: t, By: by, Err: err}
		}
		return fmt.Errorf("gate %s: no connection: %w", g.Guard.Gate, err)
	}
	done := false
	defer func() {
		if !done { // fn panicked; nothing is known about conn
			err = &BrokenConnError{Err: errors.New("panic")}
		}
		Release(conn, err)
	}()
	err = fn(conn)
	done = true
	return err
}
