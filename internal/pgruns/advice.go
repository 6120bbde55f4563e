package pgruns

import (
	"cmp"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/internal/pgsetup"
)

// LacksSetup reports whether a statement has failed for want of an object or a right, which
// [SetupAdvice] says how to get.
func LacksSetup(err error) bool {
	state := pgsetup.SQLState(err)
	return !isLoginError(err) && (state == stateNoPrivilege || slices.Contains(missingObject, state))
}

func isLoginError(err error) bool {
	_, ok := errors.AsType[*pgconn.ConnectError](err)
	return ok
}

// SetupAdvice is the remedy for an error of [LacksSetup].
func SetupAdvice(err error, schema, role string) string {
	return cmp.Or(pgsetup.CatalogAdvice(err), JobAdvice(schema, role))
}

// JobAdvice says how a role gets the tables and rights to run jobs. role is empty if it is unknown.
func JobAdvice(schema, role string) string {
	return "as the owner of the schema or the database, run: " + pgsetup.InstallCommand(schema, pgsetup.JobRoleFlag, role)
}

// BackupAdvice says what a new schema means for backups. pg_dump fails if it cannot read one table.
func BackupAdvice(schema string) string {
	return "keep the schema in your backups; if another role makes them, run: " + pgsetup.InstallCommand(schema, pgsetup.ReadRoleFlag, "backup_role")
}

// eitherAdvice is [SetupAdvice] for a role that may be a monitor.
func eitherAdvice(err error, schema, role string) string {
	return cmp.Or(pgsetup.CatalogAdvice(err), JobAdvice(schema, role)+" (for a monitor, use "+pgsetup.ReadRoleFlag+" instead)")
}
