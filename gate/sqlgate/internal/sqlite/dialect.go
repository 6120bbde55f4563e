package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"holdfast/gate/sqlgate/internal/core"
)

// dialect has the steps that depend on how SQLite locks and reports errors.
type dialect struct{}

func (dialect) busy(err error) bool {
	if err == nil {
		return false
	}
	// Each driver has an error type of its own; all carry SQLite's text.
	s := err.Error()
	return strings.Contains(s, "database is locked") || strings.Contains(s, "database table is locked") || strings.Contains(s, "SQLITE_BUSY")
}

// CheckStatement refuses a text that is not one statement that reads or, if writes is set, writes.
func CheckStatement(text string, writes bool) error {
	if writes {
		return checkSQL(text, true, "INSERT", "REPLACE", "UPDATE", "DELETE", "WITH", "CREATE", "ALTER", "DROP")
	}
	return checkSQL(text, false, "SELECT", "WITH", "VALUES")
}

func (d dialect) begin(ctx context.Context, conn *sql.Conn, urgent bool) (w writing, err error) {
	restore, err := setPragmas(ctx, conn, []pragma{
		{name: "busy_timeout", want: 0},
		{name: "synchronous", want: 2, orMore: true}, // FULL: what is committed stays
		{name: "fullfsync", want: 1},                 // on macOS, fsync leaves the data in the drive's cache
	})
	if err != nil {
		return w, err
	}
	if err := core.Retry(ctx, d.busy, urgent, func() error { return core.Exec(ctx, conn, "BEGIN IMMEDIATE") }); err != nil {
		// A cancelled BEGIN may have begun all the same.
		return w, errors.Join(err, d.rollback(ctx, conn, restore))
	}
	w.commit = func() error {
		err := core.Exec(context.WithoutCancel(ctx), conn, "COMMIT")
		if err == nil {
			return nil
		}
		// A full disk is the one error after which SQLite has rolled back itself, and
		// nothing is left that a recovery could take for committed.
		if undo := core.Exec(context.WithoutCancel(ctx), conn, "ROLLBACK"); undo != nil && !strings.Contains(err.Error(), "disk is full") {
			return &core.BrokenConnError{Err: fmt.Errorf("%w: %w", core.ErrOutcomeUnknown, err)}
		}
		return err
	}
	w.end = func() error { return d.rollback(ctx, conn, restore) }
	return w, nil
}

// rollback ends a transaction that may have ended already: after a commit, or
// where SQLite rolled back by itself.
func (dialect) rollback(ctx context.Context, conn *sql.Conn, restore func() error) error {
	ctx = context.WithoutCancel(ctx)
	if err := core.Exec(ctx, conn, "ROLLBACK"); err != nil && !strings.Contains(err.Error(), "no transaction is active") {
		return &core.BrokenConnError{Err: err}
	}
	if err := restore(); err != nil {
		return &core.BrokenConnError{Err: err}
	}
	return nil
}

func (d dialect) snapshot(ctx context.Context, conn *sql.Conn) (func() error, error) {
	restore, err := setPragmas(ctx, conn, []pragma{{name: "query_only", want: 1}})
	if err != nil {
		return nil, err
	}
	// Not through BeginTx: a driver may be set to begin at once with a lock.
	if err := core.Exec(ctx, conn, "BEGIN DEFERRED"); err != nil {
		return nil, errors.Join(err, d.rollback(ctx, conn, restore))
	}
	return func() error { return d.rollback(ctx, conn, restore) }, nil
}

// A pragma is a setting of one connection with a number as its value.
type pragma struct {
	name   string
	want   int64
	orMore bool // more than want is as good
}

// setPragmas makes the settings on conn; restore brings back what was there,
// since conn belongs to the user's pool.
func setPragmas(ctx context.Context, conn *sql.Conn, ps []pragma) (restore func() error, err error) {
	var undo []string
	restore = func() error {
		if len(undo) == 0 {
			return nil
		}
		return core.Exec(context.WithoutCancel(ctx), conn, strings.Join(undo, "; "))
	}
	for _, p := range ps {
		var have int64
		if err := conn.QueryRowContext(ctx, "PRAGMA "+p.name).Scan(&have); err != nil {
			return nil, errors.Join(fmt.Errorf("PRAGMA %s: %w", p.name, err), restore())
		}
		if have == p.want || (p.orMore && have > p.want) {
			continue
		}
		undo = append(undo, fmt.Sprintf("PRAGMA %s = %d", p.name, have))
		if err := core.Exec(ctx, conn, fmt.Sprintf("PRAGMA %s = %d", p.name, p.want)); err != nil {
			return nil, errors.Join(fmt.Errorf("PRAGMA %s = %d: %w", p.name, p.want, err), restore())
		}
	}
	return restore, nil
}

// writing is a transaction that has the right to write.
type writing struct {
	// commit makes the writes last. It wraps ErrOutcomeUnknown if it cannot
	// tell whether it did; after any other error nothing was written.
	commit func() error
	// end rolls back what is not committed and leaves the connection as it
	// was. It is called once, in any case.
	end func() error
}
