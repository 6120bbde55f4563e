package pglock

import (
	"bytes"
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"
)

var errUnconfirmed = errors.New("the commit ended with a warning, as when its wait for a synchronous standby is canceled: it may not be replicated")

// A result is what a committed call of a function returned.
type result struct {
	text *string
	// wrote says that the transaction wrote, so that its commit waited for the
	// synchronous standbys to have everything that it saw.
	wrote bool
}

// commit evaluates a function call in a transaction of its own.
//
// PostgreSQL reports success, with only a warning, when a commit's wait for a
// synchronous standby is canceled. The notice handler of the caller's connection
// cannot be changed, so commit looks for the warning in the protocol trace.
func commit(ctx context.Context, conn *pgx.Conn, call string, args []any) (r result, err error) {
	var trace commitTrace
	conn.PgConn().Frontend().Trace(&trace, pgproto3.TracerOptions{SuppressTimestamps: true})
	err = conn.QueryRow(ctx, `SELECT `+call+`::text, pg_current_xact_id_if_assigned() IS NOT NULL, set_config('client_min_messages', 'warning', true)`,
		append([]any{pgx.QueryExecModeExec}, args...)...).Scan(&r.text, &r.wrote, nil)
	if !conn.IsClosed() { // else pgx still uses the frontend, to close it
		conn.PgConn().Frontend().Untrace()
	}
	if err == nil && trace.warned {
		err = errUnconfirmed
	}
	return r, err
}

// A commitTrace notes a notice that follows the result row, and so comes from the commit.
type commitTrace struct{ row, warned bool }

// Write receives one traced message.
func (t *commitTrace) Write(message []byte) (int, error) {
	switch {
	case bytes.HasPrefix(message, []byte("B\tDataRow\t")):
		t.row = true
	case bytes.HasPrefix(message, []byte("B\tNoticeResponse\t")):
		t.warned = t.row
	}
	return len(message), nil
}
