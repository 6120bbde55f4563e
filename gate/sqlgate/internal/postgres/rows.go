package postgres

import (
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"holdfast/fence"
	"holdfast/gate/sqlgate/internal/core"
)

// GuardRows implements sqlgate.GuardRows.
func GuardRows(ctx context.Context, db *sql.DB, schema, table, token, template string) error {
	text, err := rowsText(schema, table, token, template)
	if err != nil {
		return err
	}
	return guardByTemplate(ctx, db, table, text)
}

// GuardRowsSQL implements sqlgate.GuardRowsSQL.
func GuardRowsSQL(schema, table, token, template string) (string, error) {
	text, err := rowsText(schema, table, token, template)
	if err != nil {
		return "", err
	}
	return transaction(text), nil
}

// GuardGroups implements sqlgate.GuardGroups.
func GuardGroups(ctx context.Context, db *sql.DB, schema, table, template string) error {
	text, err := templateText(schema, table, "NULL", template)
	if err != nil {
		return err
	}
	return guardByTemplate(ctx, db, table, text)
}

// GuardGroupsSQL implements sqlgate.GuardGroupsSQL.
func GuardGroupsSQL(schema, table, template string) (string, error) {
	text, err := templateText(schema, table, "NULL", template)
	if err != nil {
		return "", err
	}
	return transaction(text), nil
}

func guardByTemplate(ctx context.Context, db *sql.DB, table, text string) error {
	if err := migrate(ctx, db, text); err != nil {
		return fmt.Errorf("guard table %s: %w", core.Clip(table), err)
	}
	return nil
}

var braces = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`\{[^{}]+\}`) })

func rowsText(schema, table, token, template string) (string, error) {
	column, err := literal("token column", token)
	if err != nil {
		return "", err
	}
	return templateText(schema, table, column, template)
}

// templateText returns the migration for a lock template. column is an SQL literal or NULL.
func templateText(schema, table, column, template string) (string, error) {
	schema, err := quotedSchema(schema)
	if err != nil {
		return "", err
	}
	var columns []string
	pattern := braces().ReplaceAllStringFunc(strings.ReplaceAll(template, "%", "%%"), func(s string) string {
		columns = append(columns, strings.ReplaceAll(s[1:len(s)-1], "%%", "%"))
		return "%s"
	})
	if len(columns) == 0 || strings.ContainsAny(pattern, "{}") || fence.ValidateLockName(braces().ReplaceAllString(template, "x")) != nil {
		return "", fmt.Errorf("%w: sqlgate: the lock of a row is %q: want a name with columns in braces, such as account/{id}", fence.ErrMalformed, core.Clip(template))
	}
	lock, err := nameLiteral(pattern)
	if err != nil {
		return "", err
	}
	var args []string
	for _, a := range append([]string{table}, columns...) {
		quoted, err := literal("table or column", a)
		if err != nil {
			return "", err
		}
		args = append(args, quoted)
	}
	return migration(schema, fmt.Sprintf("holdfast_guard_rows(%s, %s, %s, %s)", args[0], column, lock, strings.Join(args[1:], ", "))), nil
}
