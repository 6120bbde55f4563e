package mysqlfence

import (
	"errors"
	"slices"

	"github.com/go-sql-driver/mysql"

	"holdfast/cmd/internal/cli/relay"
)

// The servers' error numbers.
const (
	lockTimeout      = 1205
	deadlock         = 1213
	procedureDenied  = 1370
	mariaDBTimeLimit = 1969
	mySQLTimeLimit   = 3024
)

// The SQLSTATEs of the gate's procedures.
const (
	stateStaleWrite = "ZHF01"
	stateStaleToken = "ZHF15"
	stateNotEnded   = "55P03" // it has the number of a lock timeout
)

var (
	errDisconnected = errors.New("the control connection is lost")
	errNotEnded     = errors.New("the connection has not ended")
)

func hasNumber(err error, numbers ...uint16) bool {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && slices.Contains(numbers, e.Number)
}

func hasState(err error, states ...string) bool {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && slices.Contains(states, string(e.SQLState[:]))
}

// isLocked reports whether a statement has given up waiting for the gate's tables.
func isLocked(err error) bool {
	return hasNumber(err, lockTimeout, deadlock, mariaDBTimeLimit, mySQLTimeLimit) && !hasState(err, stateNotEnded)
}

// isStale reports whether the gate has seen a newer token.
func isStale(err error) bool { return hasState(err, stateStaleWrite, stateStaleToken) }

// answerOf classifies the result of holdfast_admit.
func answerOf(err error) relay.Answer {
	_, isFromServer := errors.AsType[*mysql.MySQLError](err)
	switch {
	case err == nil:
		return relay.Recorded
	case isStale(err):
		return relay.Stale
	case isFromServer:
		return relay.Unavailable // a half-restored gate can fail in any way
	default:
		return relay.Failed
	}
}
