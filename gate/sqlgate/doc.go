// Package sqlgate guards data in an SQL database. It refuses a write whose fencing
// token is lower than the highest one seen, in the same transaction as the write.
//
// It uses database/sql and imports no driver. There is one type per database, because
// their callbacks differ: [Gate] for [SQLite] 3.37 or newer in WAL mode, [Postgres]
// for PostgreSQL 13 or newer, [MySQL] for MySQL and MariaDB, and [MariaDB] for shared
// tokens or several permits on MariaDB.
//
// # SQLite
//
//	gate, err := sqlgate.New(ctx, db, sqlgate.Config{Lock: "invoices", Dialect: sqlgate.SQLite})
//	err = gate.Do(ctx, token, func(ctx context.Context, s *sqlgate.Snapshot) ([]sqlgate.Stmt, error) {
//		var open int64
//		if err := s.QueryRow(ctx, "SELECT count(*) FROM invoice WHERE paid = 0").Scan(&open); err != nil {
//			return nil, err
//		}
//		return []sqlgate.Stmt{sqlgate.Exec("UPDATE summary SET open = ?", open)}, nil
//	})
//
// SQLite allows one writer and cannot time it out, so the callback never runs under
// the write lock. It reads a snapshot and returns statements, which the gate checks,
// applies and commits in one short transaction. A holder paused in its callback
// blocks no one. A holder paused in that transaction makes a newer holder's Arm fail
// in bounded time with [fence.ErrUndrained].
//
// # PostgreSQL
//
// The callback receives the transaction:
//
//	gate, err := sqlgate.NewPostgres(ctx, db, sqlgate.Config{Lock: "invoices"})
//	err = gate.Do(ctx, token, nil, func(ctx context.Context, tx *sql.Tx) error {
//		_, err := tx.ExecContext(ctx, "UPDATE summary SET open = (SELECT count(*) FROM invoice WHERE NOT paid)")
//		return err
//	})
//
// A deferred trigger rechecks the token during the commit and locks the mark until
// the transaction ends. Every commit is therefore checked, and a paused client
// neither holds the gate's locks nor stalls a commit. The next holder ends its
// transaction. [Postgres.DoTx] does the same for a transaction that an
// ORM began. Package pgxgate provides the same gate for native pgx.
//
// # MySQL
//
// [NewMySQL] takes the place of NewPostgres. The transaction locks the mark from its first
// statement, and the next holder kills its connection if it does not end.
//
// # MariaDB
//
// The callback receives a [MariaTx], which rejects statements that commit implicitly.
// One final compound statement checks the token and commits, so a client cannot pause
// between the two.
//
// # Limits
//
// Writes that bypass the gate are not fenced, unless the table has a guard such as
// [GuardTable]. SQLite commits attached files separately, so keep guarded data in the
// main database. Restoring a backup restores older marks: arm the gate with a fresh
// token before resuming writes, and check [Gate.Show].
package sqlgate
