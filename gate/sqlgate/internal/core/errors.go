package core

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"time"

	"holdfast/fence"
)

// The errors that package sqlgate exports and documents.
var (
	ErrCannotFence    = errors.New("this database cannot fence")
	ErrStatement      = errors.New("statement not allowed")
	ErrChanged        = errors.New("the data changed since the snapshot")
	ErrSnapshotClosed = errors.New("snapshot used after its function returned")
	ErrTransaction    = errors.New("the guarded transaction was ended or aborted")
	ErrAborted        = errors.New("nothing was written")
	ErrOutcomeUnknown = errors.New("commit failed, outcome unknown")
)

// ErrNoCommitReply reports that a change of the gate's record may have been committed.
var ErrNoCommitReply = errors.New("no reply to the commit")

// A CallbackError keeps an error of the user's function from being taken for the gate's own.
type CallbackError struct{ Err error }

// Error returns the message of Err.
func (e *CallbackError) Error() string { return e.Err.Error() }

// A BrokenConnError leaves its connection in an unknown state, so the pool must discard it.
type BrokenConnError struct{ Err error }

// Error returns the message of Err.
func (e *BrokenConnError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *BrokenConnError) Unwrap() error { return e.Err }

// CannotFence returns an error that wraps ErrCannotFence, unless its cause is a timeout
// or a lost connection: those say nothing about what the database can do.
func CannotFence(format string, args ...any) error {
	for _, arg := range args {
		cause, _ := arg.(error)
		for _, transient := range []error{context.DeadlineExceeded, context.Canceled, driver.ErrBadConn, sql.ErrConnDone, sql.ErrTxDone} {
			if errors.Is(cause, transient) {
				return fmt.Errorf("probe the database: %w", cause)
			}
		}
	}
	return fmt.Errorf("%w: "+format, append([]any{ErrCannotFence}, args...)...)
}

// OrNone returns an error to print where a probe expected one.
func OrNone(err error) error {
	if err == nil {
		return errors.New("no error")
	}
	return err
}

// ReadersBlocked reports that another connection keeps the gate from reading.
func ReadersBlocked(gate string, t fence.Token, err error) error {
	return &fence.UndrainedError{Gate: gate, Offered: t, By: "a connection that blocks readers", Err: err}
}

// DescribeMarks describes the current marks, for an error that names a blocker.
func DescribeMarks(s fence.State) string {
	var marks []string
	for _, m := range s.Marks {
		if m.Token.Domain == s.Active && len(marks) < 3 {
			marks = append(marks, fmt.Sprintf("token %d (slot %d, armed by %s at %s)", m.Token.Number, m.Token.Slot, m.RaisedBy, m.RaisedAt.Format(time.RFC3339)))
		}
	}
	return strings.Join(marks, " or ")
}
