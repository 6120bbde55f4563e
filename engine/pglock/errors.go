package pglock

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast"
	"holdfast/driver"
	"holdfast/internal/pgsetup"
)

// SQLSTATE codes.
const (
	protocolViolation   = "08P01"
	readOnlyTransaction = "25006"
	invalidPassword     = "28P01"
	undefinedTable      = "42P01"
	unknownDatabase     = "3D000"
)

func inClass(err error, classes ...string) bool {
	code := pgsetup.SQLState(err)
	return len(code) == 5 && slices.Contains(classes, code[:2])
}

// isDenied reports whether the server refuses the login, the database or the access.
func isDenied(err error) bool {
	if pgsetup.SQLState(err) == protocolViolation { // PgBouncer's code for all of its errors
		return slices.ContainsFunc([]string{"authentication failed", "no such database", "no such user"}, func(text string) bool {
			return strings.Contains(err.Error(), text)
		})
	}
	return inClass(err, "28", "3D", "3F", "42")
}

// classify classifies the error of a call. A server that refuses a statement has
// rolled it back, but if the call is repeated, an earlier copy may have committed.
func classify(err error, repeated bool) error {
	outcome := driver.No
	if repeated {
		outcome = driver.Unknown
	}
	switch {
	case isDenied(err):
		return &driver.Error{Kind: driver.Denied, Outcome: outcome, Err: fmt.Errorf("%w; check the login, and its rights on the engine's tables", err)}
	case pgsetup.SQLState(err) == "", inClass(err, "08", "25", "40", "53", "55", "57", "58", "XX"):
		return &driver.Error{Kind: driver.Unavailable, Err: err}
	}
	return &driver.Error{Kind: driver.Internal, Outcome: outcome, Err: err}
}

// A setupError is an error of [Engine] that also matches one of package holdfast.
type setupError struct{ cause, kind error }

// Error implements error.
func (e setupError) Error() string { return e.cause.Error() }

// Unwrap returns the cause and the kind.
func (e setupError) Unwrap() []error { return []error{e.cause, e.kind} }

func classifySetup(err error) error {
	switch {
	case errors.Is(err, holdfast.ErrInvalid):
		return err
	case isDenied(err):
		return setupError{err, holdfast.ErrDenied}
	}
	return setupError{err, holdfast.ErrUnavailable}
}
