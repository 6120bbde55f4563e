package sqlgate

import (
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"strings"

	"holdfast/fence"
)

// Rows says how the rows of a table are guarded one by one: each is a resource
// with a lock and a mark of its own.
type Rows struct {
	// Token names the column that keeps a row's mark, the highest token that has
	// written it. It is text; added if there is none.
	Token string
	// Lock is the name of a row's lock, with columns in braces: "account/{id}",
	// or "{lock}" for a column that has the whole name. A lock is for one row.
	Lock string
}

// GuardRows has the server refuse every write to a row of table in a transaction
// that carries no token of that row's lock, or one that is lower than the row's
// mark (see docs/gates-sql.md). An equal one passes; a higher one passes, and becomes
// the mark in the same step. Nothing has to be armed: who has written a row has
// armed it.
//
// A row's mark goes with the row, so DELETE and TRUNCATE are refused, and a row
// keeps its lock's name. It must run as the owner of the table; [UnguardTable]
// takes it away, and leaves the column.
func GuardRows(ctx context.Context, db *sql.DB, schema, table string, rows Rows) error {
	text, err := rowsText(schema, table, rows)
	if err != nil {
		return err
	}
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() // ErrTxDone after a commit
	if _, err := tx.ExecContext(ctx, patient+text); err != nil {
		return fmt.Errorf("the rows of table %s are not guarded: %w", clip(table), err)
	}
	return tx.Commit()
}

// GuardRowsSQL returns the migration of [GuardRows] as a text for psql.
func GuardRowsSQL(schema, table string, rows Rows) (string, error) {
	text, err := rowsText(schema, table, rows)
	if err != nil {
		return "", err
	}
	return transaction(text), nil
}

var braces = regexp.MustCompile(`\{[^{}]+\}`)

func rowsText(schema, table string, rows Rows) (string, error) {
	schema, err := quotedSchema(schema)
	if err != nil {
		return "", err
	}
	var columns []string
	pattern := braces.ReplaceAllStringFunc(strings.ReplaceAll(rows.Lock, "%", "%%"), func(s string) string {
		columns = append(columns, strings.ReplaceAll(s[1:len(s)-1], "%%", "%"))
		return "%s"
	})
	if len(columns) == 0 || strings.ContainsAny(pattern, "{}") {
		return "", fmt.Errorf("%w: sqlgate: the lock of a row is %q: want a name with columns in braces, as account/{id}", fence.ErrMalformed, clip(rows.Lock))
	}
	args := make([]string, 0, 3+len(columns))
	for _, a := range append([]string{table, rows.Token, pattern}, columns...) {
		quoted, err := literal("table, column or lock", a)
		if err != nil {
			return "", err
		}
		args = append(args, quoted)
	}
	return gateText(schema) + guardFunctions(schema) + fmt.Sprintf("SELECT %s.holdfast_guard_rows(%s);\n", schema, strings.Join(args, ", ")), nil
}
