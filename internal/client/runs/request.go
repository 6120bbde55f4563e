package runs

import (
	"context"
	"errors"
	"time"

	"holdfast/fence"
)

// Session is the driver session of an engine that remembers runs.
type Session interface {
	// CheckRunKeys fails unless the service honours keys. Its caller undertakes to confirm each
	// run, so that the session can leave a key unused until then.
	CheckRunKeys(ctx context.Context) error
	// ConfirmRun uses up the key of a held grant. The work may start only after it has succeeded.
	ConfirmRun(ctx context.Context, t fence.Token) error
	// RefundRun leaves the key of a held grant unused. The release must then report a failure.
	RefundRun(ctx context.Context, t fence.Token) error
	// Attempt returns what the service reported with a held grant.
	Attempt(t fence.Token) (number, forgottenEarly int)
	// SetExit adds an exit status to the release of a held grant.
	SetExit(t fence.Token, code int32, signal string)
}

// A Request is the driver extension of an acquire with a key.
type Request struct {
	Key          string
	RetryFailed  bool
	Remember     time.Duration // 0 selects the default
	AwaitOutcome bool          // wait while the key is running
	Schedule     string        // as in [Run]
	// TakeOver, if not nil, receives the session of the grant. The caller then confirms the run
	// itself, because it has more to prepare than the gates of the acquire.
	TakeOver func(Session)
}

// Extension is a driver extension that may ask for a run.
type Extension interface {
	// RunRequest returns nil if the acquire has no key.
	RunRequest() *Request
}

// RunRequest implements [Extension].
func (r *Request) RunRequest() *Request { return r }

// Engine implements driver.Extension. Package cluster has an extension of its own.
func (*Request) Engine() string { return "pglock" }

// RecordsOutcome tells the locker that the release decides whether the work runs again.
func (*Request) RecordsOutcome() bool { return true }

// CheckSetMember implements driver.SetExtension.
func (*Request) CheckSetMember() error {
	return errors.New("option OnceFor in a lock set: a set that fails could use up the key; acquire this lock by itself")
}
