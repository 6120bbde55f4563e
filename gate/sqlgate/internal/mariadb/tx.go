package mariadb

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"holdfast/gate/sqlgate/internal/core"
)

// A Tx is a transaction that refuses statements which could commit implicitly.
type Tx struct {
	// mu is held for writing when the function has returned, so that a goroutine
	// which it left behind cannot write after the commit.
	mu     sync.RWMutex
	closed bool
	conn   *sql.Conn
	opened struct {
		sync.Mutex
		rows  *sql.Rows // the last: a connection has one open result at most
		stmts []io.Closer
	}
}

// ExecContext runs a statement that returns no rows.
func (x *Tx) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if err := x.check(query); err != nil {
		return nil, err
	}
	return x.conn.ExecContext(ctx, query, args...)
}

// QueryContext runs a statement that returns rows. Close them before the next
// statement.
func (x *Tx) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if err := x.check(query); err != nil {
		return nil, err
	}
	rows, err := x.conn.QueryContext(ctx, query, args...)
	if err == nil {
		x.opened.Lock()
		x.opened.rows = rows
		x.opened.Unlock()
	}
	return rows, err
}

// QueryRowContext runs a statement that returns at most one row. Errors are deferred
// until Scan.
func (x *Tx) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if err := x.check(query); err != nil {
		// Only database/sql can make a Row, and it keeps the cause of a context
		// that has ended to itself: so the server says it.
		return x.conn.QueryRowContext(ctx, `SIGNAL SQLSTATE '`+stateStatement+`' SET MESSAGE_TEXT = `+hexText(err.Error()))
	}
	return x.conn.QueryRowContext(ctx, query, args...)
}

// PrepareContext prepares a statement. It is closed at the latest when the
// function returns.
func (x *Tx) PrepareContext(ctx context.Context, query string) (*sql.Stmt, error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if err := x.check(query); err != nil {
		return nil, err
	}
	stmt, err := x.conn.PrepareContext(ctx, query)
	if err == nil {
		x.opened.Lock()
		x.opened.stmts = append(x.opened.stmts, stmt)
		x.opened.Unlock()
	}
	return stmt, err
}

var errTxClosed = errors.New("sqlgate: transaction used after its function returned")

func (x *Tx) check(query string) error {
	if x.closed {
		return errTxClosed
	}
	verb, next := mariaVerb(query)
	if slices.Contains(mariaVerbs, verb) || verb == "ROLLBACK" && next == "TO" {
		return nil
	}
	return fmt.Errorf("%w: it begins with %q and may commit implicitly: want one that begins with %s or ROLLBACK TO", core.ErrStatement, core.Clip(verb), strings.Join(mariaVerbs, ", "))
}

// close ends the use of the transaction, and waits for the call under way.
func (x *Tx) close() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.closed = true
	if x.opened.rows != nil {
		_ = x.opened.rows.Close() // what is wrong with it, the next statement tells
	}
	for _, stmt := range x.opened.stmts {
		_ = stmt.Close()
	}
}

// mariaVerbs begin the statements that do not end a transaction, whatever
// follows: a function or trigger that they call is kept from it by the server.
var mariaVerbs = []string{"SELECT", "INSERT", "REPLACE", "UPDATE", "DELETE", "WITH", "VALUES", "DO", "SAVEPOINT", "RELEASE"}

// mariaVerb returns the first two words of a statement, in capitals. What it
// does not understand is no word: among that the comments that MariaDB
// executes (/*! … */ and /*M! … */).
func mariaVerb(text string) (verb, next string) {
	text = skipMariaBlank(text, " \t\r\n(")
	end := 0
	for end < len(text) && core.IsWordByte(text[end]) {
		end++
	}
	next = skipMariaBlank(text[end:], " \t\r\n")
	return strings.ToUpper(text[:end]), strings.ToUpper(next[:min(2, len(next))])
}

func skipMariaBlank(text, blank string) string {
	for {
		text = strings.TrimLeft(text, blank)
		end := "\n"
		switch {
		case strings.HasPrefix(text, "#"), strings.HasPrefix(text, "-- "), strings.HasPrefix(text, "--\t"), strings.HasPrefix(text, "--\n"):
		case strings.HasPrefix(text, "/*") && !strings.HasPrefix(text, "/*!") && !strings.HasPrefix(text, "/*M"):
			text, end = text[2:], "*/"
		default:
			return text
		}
		_, after, found := strings.Cut(text, end)
		if !found {
			return ""
		}
		text = after
	}
}
