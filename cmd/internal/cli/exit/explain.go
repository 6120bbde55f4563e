package exit

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/output"
)

// rewordedError replaces the text of an error and keeps its chain.
type rewordedError struct {
	error
	text string
}

func (e *rewordedError) Error() string { return e.text }
func (e *rewordedError) Unwrap() error { return e.error }

// Reword replaces the text of err and keeps its chain.
func Reword(err error, text string) error { return &rewordedError{err, text} }

// Explain rewords an error of the client library for a shell user.
func Explain(err error) error {
	if err == nil {
		return nil
	}
	return &rewordedError{err, Message(err)}
}

// Message returns the text of Explain(err).
func Message(err error) string {
	if _, ok := errors.AsType[*rewordedError](err); ok {
		return err.Error()
	}
	if l, ok := errors.AsType[*holdfast.Lost](err); ok {
		return fmt.Sprintf("lock %q was lost: %s", l.Lock, lossReason(l))
	}
	if e, ok := errors.AsType[*holdfast.Error](err); ok {
		return refusalText(e)
	}
	return err.Error()
}

func lossReason(l *holdfast.Lost) string {
	text := l.Cause.String()
	switch l.Cause {
	case holdfast.CauseExpired:
		text = "the lease ran out while holdfast or its machine was paused"
	case holdfast.CauseUnreachable:
		text = "the lease ran out while the service was unreachable"
	case holdfast.CauseSessionEnded:
		text = "the service reports that the session has ended"
	case holdfast.CauseRevoked:
		text = "it was revoked"
		if l.By != "" {
			text += fmt.Sprintf(" by %q", l.By)
		}
	case holdfast.CauseMaxHold:
		text = "the maximum hold (--max-hold) was reached"
	}
	if l.Err != nil {
		text += fmt.Sprintf(" (%v)", l.Err)
	}
	return text
}

// LossCause reduces the error of a lost lock to its reason, unless it has been reworded.
func LossCause(err error) error {
	if _, ok := errors.AsType[*rewordedError](err); ok {
		return err
	}
	if l, ok := errors.AsType[*holdfast.Lost](err); ok {
		return &rewordedError{err, lossReason(l)}
	}
	return err
}

// refusalText says why an acquire or a release was not done, and what to do.
func refusalText(e *holdfast.Error) string {
	text := "no answer"
	switch {
	case e.Err != nil:
		text = e.Err.Error()
	case e.Kind != nil:
		text = e.Kind.Error()
	}
	about := ""
	if e.Lock != "" {
		about = fmt.Sprintf("lock %q: ", e.Lock)
	}
	text = about + strings.TrimPrefix(text, about)
	switch {
	case errors.Is(e.Kind, holdfast.ErrBusy) && e.Holder != nil:
		h := e.Holder
		return fmt.Sprintf("lock %q is held by %s for %v (grant %d), %d waiting; to wait for it, omit --no-wait or set --wait",
			e.Lock, output.HolderText(h.Label, h.Host, "session "+h.Session), h.Held.Round(time.Millisecond), h.GrantNumber, e.Waiters)
	case errors.Is(e.Kind, holdfast.ErrBusy):
		return text + "; to wait for it, omit --no-wait or set --wait"
	case errors.Is(e.Kind, holdfast.ErrOverloaded):
		return text + "; try again later"
	case errors.Is(e.Kind, holdfast.ErrReleasePending):
		return fmt.Sprintf("the release of lock %q was not confirmed (%s); it will be free once its lease expires (--ttl)",
			e.Lock, strings.TrimPrefix(text, about))
	}
	return text
}
