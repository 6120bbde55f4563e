package mariadb

// The MySQL gate keeps its marks in the same tables. This file has the parts that it shares.

import (
	"context"
	"database/sql"
	"math/big"
	"strings"

	"holdfast/fence"
	"holdfast/gate/sqlgate/internal/core"
)

// Tables returns the statements that create the gate's tables.
func Tables() []string { return strings.Split(strings.TrimRight(mariaSchema, ";\r\n"), ";") }

// AddLock checks the columns of the gate's tables, and creates the lock's row if it has none.
func AddLock(ctx context.Context, conn *sql.Conn, lock string) error {
	have, err := columns(ctx, conn)
	if err != nil {
		return err
	}
	// MySQL does not show the display width of an integer.
	widths := strings.NewReplacer("int(10)", "int", "int(20)", "int")
	if widths.Replace(have) != widths.Replace(mariaColumns) {
		return alteredError(have)
	}
	return ensureRow(ctx, conn, mariaSQL{}, hexText(lock))
}

// State reads the marks of g's lock from the database whose quoted name and a dot are at.
func State(ctx context.Context, g *core.Base, q core.Queryer, at string) (fence.State, error) {
	return readState(ctx, g, q, mariaSQL{lock: hexText(g.Guard.Lock), at: at})
}

// BelowFloor returns a StaleError if t is below a floor. at is as for State.
func BelowFloor(ctx context.Context, g *core.Base, q core.Queryer, at string, t fence.Token) error {
	query := "SELECT MAX(number) FROM " + at + "holdfast_prune_floor WHERE domain = " + hexText(t.Domain.String()) +
		" AND prefix = LEFT(" + hexText(t.Lock) + ", LENGTH(prefix))"
	return g.BelowFloor(t, q.QueryRowContext(ctx, query).Scan)
}

// AnnounceUnarmed makes t the intent if err refuses it as unarmed. at is as for State.
func AnnounceUnarmed(ctx context.Context, g *core.Base, at string, t fence.Token, err error) {
	g.AnnounceUnarmed(ctx, t, err, func(ctx context.Context) error {
		// A transaction of its own also commits where the pool has autocommit off.
		tx, err := g.DB.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback() // ErrTxDone after a commit
		if _, err := tx.ExecContext(ctx, mariaSQL{lock: hexText(g.Guard.Lock), at: at}.announce(t)); err != nil {
			return err
		}
		return tx.Commit()
	})
}

// SumOfMarks returns a number that changes whenever a mark rises.
func SumOfMarks(s fence.State) *big.Int {
	sum := new(big.Int)
	for _, mark := range s.Marks {
		sum.Add(sum, new(big.Int).SetUint64(mark.Token.Number))
	}
	return sum
}

// ServerError returns the number and SQLSTATE of a server's error, or zero values for any other.
func ServerError(err error) (number int, state string) { return mariaError(err) }

// Busy reports whether err is a deadlock, a lock timeout or a write conflict.
func Busy(err error) bool { return mariaBusy(err) }

// JoinKey returns the SQL for the prefix of the named locks that a token's joined connections
// hold. Its arguments are SQL too. All databases of a server share these names.
// cmd/internal/cli/prune computes them too.
func JoinKey(lock, domain, number string) string {
	const database = "CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY)"
	return "LEFT(SHA2(CONCAT_WS(x'00', " + strings.Join([]string{database, lock, domain, number}, ", ") + "), 256), 40)"
}
