package pgruns

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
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
// waited for a mutex. The whole transaction is sent at once, so a paused client holds no mutex.
func ReadCommitted(ctx context.Context, conn *pgconn.PgConn, query string, args []any) ([][]byte, error) {
	values := make([][]byte, len(args))
	for i, arg := range args {
		if arg != nil {
			values[i] = fmt.Append([]byte{}, arg) // a nil slice is NULL
		}
	}
	var settings []string
	if !SpeaksUTF8(conn) {
		settings = []string{pgsetup.UseUTF8}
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

// SpeaksUTF8 reports whether the server reads a connection's text correctly. If not, use [ReadCommitted].
func SpeaksUTF8(conn *pgconn.PgConn) bool { return conn.ParameterStatus("client_encoding") == "UTF8" }

// Query runs a statement, and decodes the JSON that it selects into result. It leaves result as it
// is if the statement selects nothing or NULL.
func (s Store) Query(ctx context.Context, result any, query string, args ...any) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	defer s.Sharing.Reserve()()
	conn, err := s.DB.Conn(ctx)
	if err != nil {
		return classify(err)
	}
	defer conn.Close()
	query = InSchema(query, s.Schema)
	var row [][]byte
	wrapped, role := false, ""
	err = conn.Raw(func(raw any) (err error) {
		c, ok := raw.(*stdlib.Conn)
		if ok {
			row, err = ReadCommitted(ctx, c.Conn().PgConn(), query, args)
			if err != nil {
				role = c.Conn().Config().User
			}
		}
		wrapped = !ok
		return err
	})
	if wrapped { // pglock.Runs only reads, and accepts a driver that wraps pgx
		row = make([][]byte, 1)
		row[0], err = queryWrapped(ctx, conn, query, args)
	}
	if LacksSetup(err) {
		return &driver.Error{Kind: driver.Denied, Err: err, Msg: serverMessage(err) + "; " + eitherAdvice(err, s.Schema, role)}
	}
	if err != nil || len(row) == 0 || len(row[0]) == 0 {
		return classify(err)
	}
	return json.Unmarshal(row[0], result)
}

// Read is [Store.Query] that finds nothing where the engine has not been used.
func (s Store) Read(ctx context.Context, result any, query string, args ...any) error {
	if exists, err := s.Exists(ctx); err != nil || !exists {
		return err
	}
	return s.Query(ctx, result, query, args...)
}

func queryWrapped(ctx context.Context, conn *sql.Conn, query string, args []any) (text []byte, err error) {
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer tx.Rollback() // the query only reads
	if _, err := tx.ExecContext(ctx, pgsetup.UseUTF8); err != nil {
		return nil, err
	}
	err = tx.QueryRowContext(ctx, query, append([]any{pgx.QueryExecModeExec}, args...)...).Scan(&text)
	return text, err
}

// missingObject has the SQLSTATE codes for a schema, table and function that do not exist.
var missingObject = []string{"3F000", "42P01", "42883"}

// IsMissing reports whether a statement has failed for want of a schema, table or function.
func IsMissing(err error) bool { return slices.Contains(missingObject, pgsetup.SQLState(err)) }
