package sqlgate

import (
	"context"
	"database/sql"

	"holdfast/gate/sqlgate/internal/mysql"
)

// InstallMySQL creates or upgrades the tables and procedures of the [MySQL] gate in the database that
// the DSN names. If that has no gate, and a database with its name and "_holdfast" exists, the gate
// is kept there instead. Afterwards any client can fence its transactions with any lock. It keeps
// existing marks and a newer release's procedures, and may be repeated while holders write. An upgrade
// waits for the open transactions that have called a procedure, and on MySQL can fail other calls for a moment.
// The error wraps [ErrCannotFence] if the server cannot fence or a right is missing; see docs/gates/mysql.md.
func InstallMySQL(ctx context.Context, db *sql.DB) error { return mysql.Install(ctx, db) }

// MySQLInstallSQL returns the migration of [InstallMySQL] as a script for the mysql client.
// Its first and last lines are DELIMITER commands, and each statement ends with "//" and a newline.
func MySQLInstallSQL() string { return mysql.InstallScript().String() }

// GuardMySQLTable runs [InstallMySQL] and adds triggers that refuse a write to table, from any
// client, unless its transaction carries or its connection has joined the current token of lock.
// It replaces the table's previous guard. Triggers do not see TRUNCATE or foreign-key cascades.
//
// table is the unquoted name of a table in the DSN's database. The user needs TRIGGER, and
// with a binary log also SUPER or log_bin_trust_function_creators.
func GuardMySQLTable(ctx context.Context, db *sql.DB, table, lock string) error {
	return mysql.TableGuard(table, lock).Apply(ctx, db)
}

// GuardMySQLTableSQL returns the migration of [GuardMySQLTable] as a script for the mysql client.
func GuardMySQLTableSQL(table, lock string) (string, error) {
	return mysql.TableGuard(table, lock).SQL()
}

// GuardMySQLGroups is like [GuardMySQLTable] for a table whose rows name their lock.
// template has columns in braces: "customer/{customer_id}". An update that changes a
// row's lock needs both tokens.
func GuardMySQLGroups(ctx context.Context, db *sql.DB, table, template string) error {
	return mysql.GroupGuard(table, template).Apply(ctx, db)
}

// GuardMySQLGroupsSQL returns the migration of [GuardMySQLGroups] as a script for the mysql client.
func GuardMySQLGroupsSQL(table, template string) (string, error) {
	return mysql.GroupGuard(table, template).SQL()
}

// UnguardMySQLTable drops the triggers of a table's guard, if any. Marks and the guards of
// other tables are unaffected.
func UnguardMySQLTable(ctx context.Context, db *sql.DB, table string) error {
	return mysql.NoGuard(table).Apply(ctx, db)
}

// UnguardMySQLTableSQL returns the migration of [UnguardMySQLTable] as a script for the mysql client.
func UnguardMySQLTableSQL(table string) (string, error) { return mysql.NoGuard(table).SQL() }
