package pgruns

import (
	"cmp"
	"errors"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/internal/base/pgsetup"
)

// LacksSetup reports whether a statement has failed for want of an object or a right, which
// [SetupAdvice] says how to get.
func LacksSetup(err error) bool {
	state := pgsetup.SQLState(err)
	return !isLoginError(err) && (state == stateNoPrivilege || IsMissing(err))
}

func isLoginError(err error) bool {
	_, ok := errors.AsType[*pgconn.ConnectError](err)
	return ok
}

// HasRemedy reports whether err is an installer's refusal for lack of rights, which names its own
// remedy. That keeps the SQLSTATE of any missing right, and has a mark in place of a constraint's name.
func HasRemedy(err error) bool {
	said, ok := errors.AsType[*pgconn.PgError](err)
	return ok && said.ConstraintName == "holdfast_has_remedy"
}

// SetupAdvice returns what to append to an error of [LacksSetup]: a semicolon and the remedy. It is
// empty for other errors, and for the installer's refusals, which have their own remedy.
func SetupAdvice(err error, schema, role string) string {
	if !LacksSetup(err) || HasRemedy(err) {
		return ""
	}
	return "; " + cmp.Or(pgsetup.CatalogAdvice(err), JobAdvice(schema, role))
}

// JobAdvice says how a role gets the tables and rights to run jobs. role is empty if it is unknown.
func JobAdvice(schema, role string) string {
	return "as the owner of the schema or the database, run: " + pgsetup.InstallCommand(schema, pgsetup.JobRoleFlag, role)
}

// eitherAdvice is the remedy for an error of [LacksSetup], for a role that may be a monitor.
func eitherAdvice(err error, schema, role string) string {
	return cmp.Or(pgsetup.CatalogAdvice(err), JobAdvice(schema, role)+" (for a monitor, use "+pgsetup.ReadRoleFlag+" instead)")
}
