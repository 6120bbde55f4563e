package prune

import (
	"context"
	"database/sql"
	"embed"
	"errors"
	"fmt"

	"holdfast/fence"
)

// batchSize is the number of locks in one transaction. Their next holders wait for it.
const batchSize = 500

//go:embed sql/*.sql
var files embed.FS

func readSQL(name string) string {
	text, err := files.ReadFile("sql/" + name + ".sql")
	if err != nil {
		panic(err)
	}
	return string(text)
}

// inTransaction runs do at READ COMMITTED, so that a statement that follows a lock sees the
// work of that lock's previous holder. limits is its first statement.
func inTransaction(ctx context.Context, db *sql.DB, limits string, do func(*sql.Tx) error) error {
	tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return err
	}
	defer tx.Rollback() // ErrTxDone after a commit
	if _, err := tx.ExecContext(ctx, limits); err != nil {
		return err
	}
	if err := do(tx); err != nil {
		return err
	}
	return tx.Commit()
}

func busy(err error) error { return fmt.Errorf("%w: %w", ErrBusy, err) }

func scanToken(row *sql.Row) (fence.Token, error) {
	var text string
	switch err := row.Scan(&text); {
	case errors.Is(err, sql.ErrNoRows):
		return fence.Token{}, nil
	case err != nil:
		return fence.Token{}, err
	}
	t, err := fence.ParseToken(text)
	if err != nil {
		return t, fmt.Errorf("%w: the newest mark: %w", fence.ErrRecord, err)
	}
	return t, nil
}

type queryer interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// queryAll returns one T for each row. columns says where the values go.
func queryAll[T any](ctx context.Context, q queryer, columns func(*T) []any, query string, args ...any) (all []T, err error) {
	rows, err := q.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var item T
		if err := rows.Scan(columns(&item)...); err != nil {
			return nil, err
		}
		all = append(all, item)
	}
	return all, rows.Err()
}

func textColumn(s *string) []any { return []any{s} }

func lockColumns(l *Lock) []any { return []any{&l.Name, &l.Marks, &l.Below, &l.OtherDomain} }
