// Package storeerr classifies the errors of the databases in which gates keep their marks.
package storeerr

import (
	"database/sql/driver"
	"errors"
	"io"
	"net"
	"slices"
	"strings"

	"holdfast/internal/arming"
)

// A stateError is an error of a PostgreSQL driver.
type stateError interface {
	error
	SQLState() string
}

// IsOutage reports whether a gate has failed because its database is stopped, starting, full
// or failing over. It goes by codes and texts, because a locker must link no database's driver.
func IsOutage(err error) bool {
	if coded, ok := errors.AsType[stateError](err); ok {
		return isOutageState(coded.SQLState(), coded.Error())
	}
	if _, ok := errors.AsType[*net.OpError](err); ok {
		return arming.IsNetworkFailure(err)
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return true
	}
	if errors.Is(err, driver.ErrBadConn) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return true
	}
	return containsAny(err.Error(),
		"conn closed",                                                               // pgx
		"invalid connection", "Too many connections", "Server shutdown in progress", // MySQL
		"is loading the dataset", "max number of clients reached") // Redis
}

func isOutageState(state, message string) bool {
	switch state {
	case "08P01": // PgBouncer has this code for all its errors
		return containsAny(message, "no more connections", "_timeout", "cannot connect", "has been failing", "is disabled", "conn crashed", "the database system is")
	case "55000":
		return containsAny(message, "accepting connections", "recovery is in progress")
	case "25006", "53200", "53300": // a standby, no memory, and too many connections
		return true
	}
	return strings.HasPrefix(state, "08") || strings.HasPrefix(state, "57P")
}

func containsAny(text string, parts ...string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
}
