package sqlite

import (
	"context"
	"database/sql"
	_ "embed"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"holdfast/fence"
	"holdfast/gate/sqlgate/internal/core"
)

//go:embed schema.sql
var schemaSQL string

type object struct{ kind, name, rest string }

// schema returns the gate's objects in the order of their creation.
var schema = sync.OnceValue(func() (objects []object) {
	definition := regexp.MustCompile(`(?ms)^CREATE (\w+) main\.(\w+)(.*?);\r?$`)
	for _, m := range definition.FindAllStringSubmatch(schemaSQL, -1) {
		objects = append(objects, object{m[1], m[2], m[3]})
	}
	return objects
})

// ensureSchema creates what is missing when nothing is there, and checks what
// is. The caller holds the write lock.
func ensureSchema(ctx context.Context, conn *sql.Conn) error {
	have, err := readSchema(ctx, conn)
	if err != nil {
		return err
	}
	if len(have) == 0 {
		for _, o := range schema() {
			if _, err := conn.ExecContext(ctx, "CREATE "+o.kind+" main."+o.name+o.rest); err != nil {
				return fmt.Errorf("cannot create %s (SQLite 3.37 or newer is needed): %w", o.name, err)
			}
		}
		if have, err = readSchema(ctx, conn); err != nil {
			return err
		}
	}
	for _, o := range schema() {
		sqlText, ok := have[o.name]
		if !ok {
			return fmt.Errorf("%w: %s %s is missing, although the gate's other objects exist", fence.ErrRecord, strings.ToLower(o.kind), o.name)
		}
		if !strings.HasSuffix(core.Squeeze(sqlText), core.Squeeze(o.rest)) {
			return fmt.Errorf("%w: %s %s differs from the expected definition: %q", fence.ErrRecord, strings.ToLower(o.kind), o.name, core.Clip(sqlText))
		}
		delete(have, o.name)
	}
	for name := range have {
		return fmt.Errorf("%w: %s is not known to this version of the gate", fence.ErrRecord, name)
	}
	return nil
}

// readSchema returns the text of each object with the gate's prefix.
func readSchema(ctx context.Context, conn *sql.Conn) (map[string]string, error) {
	rows, err := conn.QueryContext(ctx, `SELECT name, sql FROM main.sqlite_master WHERE sql IS NOT NULL AND substr(lower(name), 1, ?) = ?`, len(tablePrefix), tablePrefix)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	have := make(map[string]string)
	for rows.Next() {
		var name, text string
		if err := rows.Scan(&name, &text); err != nil {
			return nil, err
		}
		have[name] = text
	}
	return have, rows.Err()
}
