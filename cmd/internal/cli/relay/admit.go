package relay

import (
	"context"

	"holdfast"
	"holdfast/cmd/internal/cli/supervise"
)

// Lost returns why the holder of a lease may no longer act, or nil.
func Lost(lease supervise.Lease) error {
	if cause := context.Cause(lease.Context()); cause != nil {
		return cause
	}
	// After a pause, the timer that cancels the context may not have run yet.
	if lease.Deadline() <= 0 {
		return holdfast.ErrLost
	}
	return nil
}

// An Answer is the result of asking the gate to record a connection.
type Answer int

// The answers.
const (
	Failed      Answer = iota // for a reason that is not listed here
	Recorded                  // the next holder will end the connection
	Stale                     // the gate has seen a newer token
	Unavailable               // a backup has locked the gate, or the command has replaced it
)

// Admits decides whether a relay serves a connection. lost is the result of [Lost] after the answer.
func Admits(answer Answer, lost error) bool {
	switch answer {
	case Recorded:
		// The gate fences it, so a command may still clean up after losing its lease.
		return true
	case Unavailable:
		// A refusal would fail a healthy job, or leave a restore half done. Only the lease protects it.
		return lost == nil
	default:
		return false
	}
}
