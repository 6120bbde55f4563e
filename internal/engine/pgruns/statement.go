package pgruns

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"holdfast/internal/base/pgsetup"
	"holdfast/internal/driver"
)

// CallTimeout bounds a call of a [Store], which may have to read all the runs.
const CallTimeout = 30 * time.Second

// ReadCommitted runs one statement at that isolation level, whatever the session's default, and
// returns its first row as text. The engine's functions must see what was committed while they
// waited for a row. The whole transaction is sent at once, so a paused client holds no row locks.
func ReadCommitted(ctx context.Context, conn *pgconn.PgConn, query string, args []any) ([][]byte, error) {
	return transact(ctx, conn, nil, query, args)
}

// SpeaksUTF8 reports whether the server reads a connection's text correctly. If not, use [ReadCommitted].
func SpeaksUTF8(conn *pgconn.PgConn) bool { return conn.ParameterStatus("client_encoding") == "UTF8" }

// transact is [ReadCommitted] with statements that precede the query.
func transact(ctx context.Context, conn *pgconn.PgConn, settings []string, query string, args []any) ([][]byte, error) {
	values := make([][]byte, len(args))
	for i, arg := range args {
		values[i] = fmt.Append([]byte{}, arg) // nil would be NULL
	}
	if !SpeaksUTF8(conn) {
		settings = append([]string{pgsetup.UseUTF8}, settings...)
	}
	var batch pgconn.Batch
	batch.ExecParams("BEGIN ISOLATION LEVEL READ COMMITTED", nil, nil, nil, nil)
	for _, setting := range settings {
		batch.ExecParams(setting, nil, nil, nil, nil)
	}
	batch.ExecParams(query, values, nil, nil, nil)
	batch.ExecParams("COMMIT", nil, nil, nil, nil)
	results, err := conn.ExecBatch(ctx, &batch).ReadAll()
	if err != nil {
		if !conn.IsClosed() && conn.TxStatus() != 'I' && conn.Exec(ctx, "ROLLBACK").Close() != nil {
			_ = conn.Close(ctx) // it must not return to its pool in a transaction
		}
		return nil, err
	}
	own := 1 + len(settings)
	if len(results) <= own || len(results[own].Rows) == 0 {
		return nil, nil
	}
	return results[own].Rows[0], nil
}

// Query runs a statement, and decodes the JSON that it selects into result. It leaves result as it
// is if the statement selects nothing or NULL.
func (s Store) Query(ctx context.Context, result any, query string, args ...any) error {
	return s.query(ctx, result, nil, query, args)
}

// pageSettings keep a query on the indexes, whatever the statistics say. If one lock has most of
// the runs, the planner would read all runs for each name.
var pageSettings = []string{"SET LOCAL enable_seqscan = off", "SET LOCAL enable_bitmapscan = off", "SET LOCAL jit = off"}

// QueryPage is [Store.Query] for a statement that looks up many names.
func (s Store) QueryPage(ctx context.Context, result any, query string, args ...any) error {
	return s.query(ctx, result, pageSettings, query, args)
}

func (s Store) query(ctx context.Context, result any, settings []string, query string, args []any) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	defer s.Sharing.Reserve()()
	conn, err := s.DB.Conn(ctx)
	if err != nil {
		return classify(err)
	}
	defer conn.Close()
	settings = append(s.awaitRewrites(query), settings...)
	query = InSchema(query, s.Schema)
	var row [][]byte
	wrapped, role := false, ""
	err = conn.Raw(func(raw any) (err error) {
		c, ok := raw.(*stdlib.Conn)
		if ok {
			row, err = transact(ctx, c.Conn().PgConn(), settings, query, args)
			if err != nil {
				role = c.Conn().Config().User
			}
		}
		wrapped = !ok
		return err
	})
	if wrapped { // pglock.Runs only reads, and accepts a driver that wraps pgx
		row = make([][]byte, 1)
		row[0], err = queryWrapped(ctx, conn, settings, query, args)
	}
	if LacksSetup(err) {
		return &driver.Error{Kind: driver.Denied, Err: err, Msg: serverMessage(err) + "; " + eitherAdvice(err, s.Schema, role)}
	}
	if err != nil || len(row) == 0 || len(row[0]) == 0 {
		return classify(err)
	}
	return json.Unmarshal(row[0], result)
}

// awaitRewrites returns the statements that must precede a query. See rule 6 in runs_tables.sql.
func (s Store) awaitRewrites(query string) []string {
	calls := func(function string) bool { return strings.Contains(query, "@.holdfast_"+function+"(") }
	runs := InSchema(SQL("schema/await_runs"), s.Schema)
	switch {
	case calls("job_status"), calls("job_describe"):
		return []string{runs, InSchema(SQL("schema/await_jobs"), s.Schema)}
	case calls("run_describe"):
		return []string{runs}
	}
	return nil
}

func queryWrapped(ctx context.Context, conn *sql.Conn, settings []string, query string, args []any) (text []byte, err error) {
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer tx.Rollback() // the query only reads
	for _, setting := range append([]string{pgsetup.UseUTF8}, settings...) {
		if _, err := tx.ExecContext(ctx, setting); err != nil {
			return nil, err
		}
	}
	err = tx.QueryRowContext(ctx, query, append([]any{pgx.QueryExecModeExec}, args...)...).Scan(&text)
	return text, err
}

// missingObject has the SQLSTATE codes for a schema, table and function that do not exist.
var missingObject = []string{"3F000", "42P01", "42883"}

// queryExisting is [Store.Query] that finds nothing if the tables do not exist.
func (s Store) queryExisting(ctx context.Context, result any, query string, args ...any) error {
	return ignoreMissing(s.Query(ctx, result, query, args...))
}

// IsMissing reports whether a statement has failed for want of a schema, table or function.
func IsMissing(err error) bool { return slices.Contains(missingObject, pgsetup.SQLState(err)) }

func ignoreMissing(err error) error {
	if IsMissing(err) {
		return nil
	}
	return err
}
