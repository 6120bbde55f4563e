package postgres

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"unicode"

	"holdfast/gate/sqlgate/internal/core"
	"holdfast/internal/base/pgsetup"
)

// mayHaveWrongForms tells whether the gate is below revision 2, which lets a client arm a misread name.
var mayHaveWrongForms = "SELECT to_regproc('@.holdfast_guard_unpinned') IS NOT NULL AND " + pgsetup.MisreadEncoding + " IS NOT NULL"

func isASCII(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r > unicode.MaxASCII })
}

// nameLiteral is [literal] for a lock's name, which must not depend on the session's encoding.
func nameLiteral(name string) (string, error) {
	if isASCII(name) {
		return literal("lock", name)
	}
	return fmt.Sprintf("convert_from(decode('%x', 'hex'), 'UTF8')", name), nil
}

// encodeName returns the bytes that stand for a name on a connection. pgx sends a string as it is, and
// names no encoding. The gate cannot change that, because the application's own text depends on it.
func encodeName(ctx context.Context, conn *sql.Conn, name string) (string, error) {
	if isASCII(name) {
		return name, nil
	}
	text, err := nameLiteral(name)
	if err != nil {
		return "", err
	}
	var encoded []byte
	err = conn.QueryRowContext(ctx, "SELECT convert_to("+text+", pg_client_encoding())").Scan(&encoded)
	if pgsetup.IsUntranslatable(err) {
		return "", core.CannotFence("the encoding of the database or the pool cannot hold the name of lock %q: %v", core.Clip(name), err)
	}
	return string(encoded), err
}

// refuseWrongForm fails if an earlier release can store the lock's mark under a misread name, whether
// or not it has done so yet. The holders of the two marks would not stop each other.
func (g *Gate) refuseWrongForm(ctx context.Context, conn *sql.Conn) error {
	if isASCII(g.Guard.Lock) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, g.Bound)
	defer cancel()
	var isUnsafe bool
	if err := conn.QueryRowContext(ctx, inSchema(mayHaveWrongForms, g.schema)).Scan(&isUnsafe); err != nil {
		return fmt.Errorf("gate %s: cannot read its revision: %w", g.Guard.Gate, err)
	}
	if isUnsafe {
		return fmt.Errorf("gate %s: %w", g.Guard.Gate, core.CannotFence("lock %q may also be stored in another form, because a Go client or command of "+
			"0.13.0 or earlier misreads this database's encoding: upgrade those clients, and then run 'holdfast gate sql install'", core.Clip(g.Guard.Lock)))
	}
	return nil
}
