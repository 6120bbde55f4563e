package pgxgate

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/gate/sqlgate"
)

// A Tx is the guarded transaction of [Gate.Do]. Its methods match those of [pgx.Tx],
// without Commit and Rollback: Do ends the transaction when the callback returns. A
// Tx must not be used after that, and is not safe for concurrent use.
type Tx struct {
	conn    *pgx.Conn
	options pgx.TxOptions
	script  sqlgate.Script
	begun   bool
	number  string // the transaction's
	// refused is why the transaction could not begin; dead then answers
	// everything with it.
	refused error
	dead    pgx.BatchResults
}

// begin sends BEGIN and the gate's first statement, and reports whether the
// transaction can be used. It does nothing if it has begun.
func (tx *Tx) begin(ctx context.Context) bool {
	if !tx.begun {
		if results := tx.beginWith(ctx, ""); tx.refused == nil {
			tx.refused = results.Close()
		}
	}
	return tx.refused == nil
}

// beginWith sends another statement with them, unless it is empty, and returns
// the results from that on.
func (tx *Tx) beginWith(ctx context.Context, text string, args ...any) pgx.BatchResults {
	b := &pgx.Batch{}
	b.BeginTx(tx.options)
	b.Queue(tx.script.Enter, tx.script.EnterArgs...)
	if text != "" {
		b.Queue(text, args...)
	}
	tx.begun = true
	results := tx.conn.SendBatch(ctx, b)
	_, err := results.Exec()
	if err == nil {
		var ignored string
		err = results.QueryRow().Scan(&tx.number, &ignored)
	}
	if err != nil {
		tx.refused, tx.dead = err, results
		_ = results.Close() // the same error
	}
	return results
}

// together sends the first statement with BEGIN. It reports false if it must be
// sent by itself: it is not the first, or has options, which a batch does not
// know, or has no arguments, so that it may be several statements.
func (tx *Tx) together(ctx context.Context, text string, args []any) (pgx.BatchResults, bool) {
	if tx.begun || len(args) == 0 {
		return nil, false
	}
	switch args[0].(type) {
	case pgx.QueryExecMode, pgx.QueryResultFormats, pgx.QueryResultFormatsByOID:
		return nil, false
	}
	results := tx.beginWith(ctx, text, args...)
	if server := (*pgconn.PgError)(nil); errors.As(tx.refused, &server) && tx.conn.PgConn().TxStatus() == 'I' {
		// The server has to prepare what it does not know yet, and that
		// failed before BEGIN. It must fail within the transaction.
		tx.begun, tx.refused, tx.dead = false, nil, nil
		return nil, false
	}
	return results, true
}

// Exec executes a statement.
func (tx *Tx) Exec(ctx context.Context, text string, args ...any) (pgconn.CommandTag, error) {
	if results, ok := tx.together(ctx, text, args); ok {
		tag, err := results.Exec()
		if closed := results.Close(); err == nil {
			err = closed
		}
		return tag, err
	}
	if !tx.begin(ctx) {
		return pgconn.CommandTag{}, tx.refused
	}
	return tx.conn.Exec(ctx, text, args...)
}

// Query executes a statement that returns rows.
func (tx *Tx) Query(ctx context.Context, text string, args ...any) (pgx.Rows, error) {
	if results, ok := tx.together(ctx, text, args); ok {
		r, err := results.Query()
		return &rows{r, results}, err
	}
	if !tx.begin(ctx) {
		return tx.dead.Query()
	}
	return tx.conn.Query(ctx, text, args...)
}

// QueryRow executes a statement that returns one row at most.
func (tx *Tx) QueryRow(ctx context.Context, text string, args ...any) pgx.Row {
	r, _ := tx.Query(ctx, text, args...) // rows have the error too
	return row{r}
}

// scan is the transaction's [sqlgate.RowQuery].
func (tx *Tx) scan(ctx context.Context, text string, args []any, dest ...any) error {
	return tx.QueryRow(ctx, text, args...).Scan(dest...)
}

// SendBatch sends several statements at once.
func (tx *Tx) SendBatch(ctx context.Context, b *pgx.Batch) pgx.BatchResults {
	if !tx.begin(ctx) {
		return tx.dead
	}
	return tx.conn.SendBatch(ctx, b)
}

// CopyFrom writes many rows by COPY.
func (tx *Tx) CopyFrom(ctx context.Context, table pgx.Identifier, columns []string, from pgx.CopyFromSource) (int64, error) {
	if !tx.begin(ctx) {
		return 0, tx.refused
	}
	return tx.conn.CopyFrom(ctx, table, columns, from)
}

// finish commits if the user's function has returned no error.
func (tx *Tx) finish(ctx context.Context, err error) sqlgate.Ending {
	if err == nil && !tx.begun {
		tx.begin(ctx) // nothing was written; a stale token is refused all the same
	}
	switch {
	case tx.refused != nil: // whatever the function made of it
		return sqlgate.Ending{Err: tx.refused, At: sqlgate.Entering}
	case err != nil:
		return sqlgate.Ending{Err: err, At: sqlgate.Working, Number: tx.number}
	case ctx.Err() != nil:
		return sqlgate.Ending{Err: context.Cause(ctx), At: sqlgate.Leaving, Number: tx.number}
	}
	return tx.commit(ctx)
}

// commit sends the gate's last statement and COMMIT in one go.
func (tx *Tx) commit(ctx context.Context) sqlgate.Ending {
	b := &pgx.Batch{}
	b.Queue(tx.script.Leave, tx.number)
	b.Queue("commit")
	results := tx.conn.SendBatch(ctx, b)
	end := sqlgate.Ending{Number: tx.number, At: sqlgate.Leaving}
	var ignored string
	if end.Err = results.QueryRow().Scan(&ignored); end.Err == nil {
		end.At = sqlgate.Committing
		_, end.Err = results.Exec()
	}
	closed := results.Close()
	if end.Err == nil {
		end.Err = closed
	}
	if end.Err != nil && !stopsBatch(end.Err) {
		end.At = sqlgate.Committing // the server may have gone on to COMMIT
	}
	return end
}

// stopsBatch reports whether err proves that the server skipped the rest of a batch.
// A fatal error does not: a pooler sends one of its own when it loses the server.
func stopsBatch(err error) bool {
	const idleTimeout = "25P03"
	var server *pgconn.PgError
	if !errors.As(err, &server) {
		return false
	}
	return server.Code == idleTimeout || cmp.Or(server.SeverityUnlocalized, server.Severity) == "ERROR" && !strings.HasPrefix(server.Code, "08")
}

// rollback ends a transaction that was not committed. If it cannot, the pool
// throws the connection away.
func (tx *Tx) rollback(ctx context.Context) {
	if tx.conn.IsClosed() || tx.conn.PgConn().TxStatus() == 'I' {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tx.script.Bound)
	defer cancel()
	_, _ = tx.conn.Exec(ctx, "rollback")
}

// rows are those of the last statement of a batch, which ends with them.
type rows struct {
	pgx.Rows
	results pgx.BatchResults
}

func (r *rows) Close() {
	r.Rows.Close()
	_ = r.results.Close() // the same error
}

func (r *rows) Next() bool {
	more := r.Rows.Next()
	if !more {
		r.Close()
	}
	return more
}

func (r *rows) Scan(dest ...any) error { return r.closedAfter(r.Rows.Scan(dest...)) }

func (r *rows) Values() ([]any, error) {
	v, err := r.Rows.Values()
	return v, r.closedAfter(err)
}

func (r *rows) closedAfter(err error) error {
	if err != nil {
		r.Close()
	}
	return err
}

type row struct{ rows pgx.Rows }

// Scan reads the first row, and leaves the others.
func (r row) Scan(dest ...any) error {
	defer r.rows.Close()
	if !r.rows.Next() {
		if err := r.rows.Err(); err != nil {
			return err
		}
		return pgx.ErrNoRows
	}
	if err := r.rows.Scan(dest...); err != nil {
		return err
	}
	r.rows.Close()
	return r.rows.Err()
}
