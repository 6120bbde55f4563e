package sqlgate

import (
	"context"
	"database/sql"

	"holdfast/fence"
	"holdfast/gate/sqlgate/internal/mysql"
	"holdfast/gate/sqlgate/internal/postgres"
)

// Install creates or upgrades the gate's tables and functions in c.Schema, in one
// transaction. Afterwards any client can fence its transactions with any lock. No table
// of the application changes, and other writers are not affected.
//
// c.Lock is optional. If it is set, Install also records c.Slots and c.AllowShared for the
// lock's clients in other languages. An upgrade must run as the role that first installed.
func Install(ctx context.Context, db *sql.DB, c Config) error {
	return postgres.Install(ctx, db, c.internal())
}

// InstallSQL returns the migration of [Install]. It has no BEGIN or COMMIT, so a migration
// tool can run it in its own transaction.
func InstallSQL(c Config) (string, error) { return postgres.InstallSQL(c.internal()) }

// GuardTable installs triggers that refuse INSERT, UPDATE, DELETE, MERGE, COPY and
// TRUNCATE on table, from any client, unless the transaction carries a current token
// for c.Lock. [Postgres.Do] supplies its token; other clients first run SELECT
// holdfast.holdfast_carry('TOKEN'). See docs/gates/postgresql.md.
//
// GuardTable opens and probes the gate described by c, then applies [GuardTableSQL].
// It is idempotent. Call it again to guard a new partition against direct TRUNCATE,
// to change the lock, to upgrade the schema's shared guard functions, or to re-enable
// the triggers after a restore.
//
// It must run as the table's owner. Only the owner or a superuser can bypass the
// guard, by dropping the triggers or altering the table.
func GuardTable(ctx context.Context, db *sql.DB, c Config, table string) error {
	return postgres.GuardTable(ctx, db, c.internal(), table)
}

// GuardTableSQL returns the migration of [GuardTable] as a psql script. The script
// also creates the gate's tables if necessary.
func GuardTableSQL(c Config, table string) (string, error) {
	return postgres.GuardTableSQL(c.internal(), table)
}

// Rows configures per-row guards, where each row has its own lock and mark.
type Rows struct {
	// Token is the text column that stores a row's mark, the highest token that has
	// written it. The column is added if missing.
	Token string
	// Lock is the name of a row's lock, with columns in braces: "account/{id}",
	// or "{lock}" for a column that has the whole name. The columns need a unique
	// index; see [GuardGroups] for rows that share a lock.
	Lock string
}

// GuardRows installs triggers that refuse a write to a row unless the transaction
// carries a token for that row's lock that is at least the row's mark, which it then
// becomes. The commit checks that the gate is armed with the token, whether or not
// a row was written. See docs/gates/postgresql.md.
//
// The mark is stored in the row, so DELETE, TRUNCATE and changes to a row's lock name
// are refused. GuardRows must run as the table's owner. [UnguardTable] removes the
// guard and keeps the column.
func GuardRows(ctx context.Context, db *sql.DB, schema, table string, rows Rows) error {
	return postgres.GuardRows(ctx, db, schema, table, rows.Token, rows.Lock)
}

// GuardRowsSQL returns the migration of [GuardRows] as a psql script.
func GuardRowsSQL(schema, table string, rows Rows) (string, error) {
	return postgres.GuardRowsSQL(schema, table, rows.Token, rows.Lock)
}

// GuardGroups guards a table whose rows share locks, such as one lock per
// customer. template names a row's lock, with columns in braces:
// "customer/{customer_id}". A write needs an exclusive token of that lock, and the
// commit fails if the token is stale. The marks are those of [NewPostgres], so
// [Postgres.Do] and plain SQL fence each other.
//
// It must run as the owner of the table; [UnguardTable] removes the guard.
func GuardGroups(ctx context.Context, db *sql.DB, schema, table, template string) error {
	return postgres.GuardGroups(ctx, db, schema, table, template)
}

// GuardGroupsSQL returns the migration of [GuardGroups] as a psql script.
func GuardGroupsSQL(schema, table, template string) (string, error) {
	return postgres.GuardGroupsSQL(schema, table, template)
}

// UnguardTable drops the triggers installed by [GuardTable], if any. Marks and the
// guards of other tables are unaffected.
func UnguardTable(ctx context.Context, db *sql.DB, schema, table string) error {
	return postgres.UnguardTable(ctx, db, schema, table)
}

// UnguardTableSQL returns the migration of [UnguardTable] as a psql script.
func UnguardTableSQL(schema, table string) (string, error) {
	return postgres.UnguardTableSQL(schema, table)
}

// RefusalKind is like [fence.KindOf] for a server error from writing to a guarded
// table or committing. It returns [fence.KindNone] for other errors.
func RefusalKind(err error) fence.Kind {
	if kind := postgres.RefusalKind(err); kind != fence.KindNone {
		return kind
	}
	return postgres.KindOfState(mysql.SQLState(err))
}

// GuardRefusal converts a guarded table's error to a refusal for a [fence.Reporter].
// The database cannot report refusals, so the refused client must. ok is false if err
// is not a refusal (see [RefusalKind]). table is used as the gate's name, and offered
// is the transaction's token, which may be zero. The mark appears only in err's
// message.
func GuardRefusal(table string, offered fence.Token, err error) (r fence.Refusal, ok bool) {
	r = fence.Refusal{Gate: table, Lock: offered.Lock, Use: fence.ToWrite, Kind: RefusalKind(err), Offered: offered, Err: err}
	if r.Kind == fence.KindLock {
		r.Lock = "" // it is not that of the table
	}
	return r, r.Kind != fence.KindNone
}
