package pgruns

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/driver"
	"holdfast/internal/pgsetup"
)

const protocolViolation = "08P01"

// InClass reports whether err has an SQLSTATE of one of the classes.
func InClass(err error, classes ...string) bool {
	code := pgsetup.SQLState(err)
	return len(code) == 5 && slices.Contains(classes, code[:2])
}

// IsDenied reports whether the server refuses the login, the database or the access.
func IsDenied(err error) bool {
	if pgsetup.SQLState(err) == protocolViolation { // PgBouncer's code for all of its errors
		return slices.ContainsFunc([]string{"authentication failed", "no such database", "no such user"}, func(text string) bool {
			return strings.Contains(err.Error(), text)
		})
	}
	return InClass(err, "28", "3D", "3F", "42")
}

// IsTemporary reports whether a later attempt may succeed, as after a restart or a failover.
func IsTemporary(err error) bool {
	return !IsDenied(err) && (pgsetup.SQLState(err) == "" || InClass(err, "08", "25", "40", "53", "55", "57", "58", "XX"))
}

// classify gives the error of a call without a session its kind, unless it has one.
func classify(err error) error {
	if _, done := errors.AsType[*driver.Error](err); done || err == nil {
		return err
	}
	e := &driver.Error{Kind: driver.Internal, Err: err, Msg: serverMessage(err)}
	const readOnlyTransaction = "25006"
	if IsDenied(err) || pgsetup.SQLState(err) == readOnlyTransaction {
		e.Kind = driver.Denied
	} else if IsTemporary(err) {
		e.Kind = driver.Unavailable
	}
	return e
}

// serverMessage returns what the server has said, or "" if err is not its error.
func serverMessage(err error) string {
	if said, ok := errors.AsType[*pgconn.PgError](err); ok {
		return fmt.Sprintf("%s (SQLSTATE %s)", said.Message, said.Code)
	}
	return ""
}
