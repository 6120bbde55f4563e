package locker

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"holdfast/internal/driver"
)

// An Error describes a failed call. See holdfast.Error for the meaning of the fields.
type Error struct {
	Op      string
	Lock    string
	Holder  *driver.Holder
	Waiters int
	OpensIn time.Duration
	Kind    error
	Err     error

	waitedForItself bool   // the locker that found the lock busy is its holder
	awaitedLimit    uint32 // the other limit with which the call found the lock in use, or 0
}

// Error returns the operation, the lock, the cause and any advice.
func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString("holdfast: ")
	b.WriteString(e.Op)
	if e.Lock != "" {
		fmt.Fprintf(&b, " %q", e.Lock)
	}
	text := ""
	if e.Err != nil {
		text = e.Err.Error()
	}
	if d, ok := errors.AsType[*driver.Error](e.Err); ok && d.Holder != nil && (e.Kind == ErrBusy || e.Kind == ErrHeldByYou) {
		c := *d
		c.Msg = e.Kind.Error() // the kind says it all
		text = c.Error()
	}
	gateIsDown := e.Kind == ErrUnavailable && errors.Is(e.Err, ErrArm)
	if gateIsDown || errors.Is(e.Err, driver.ErrNoConnection) { // the service is not to blame
		return b.String() + ": " + text
	}
	if e.Kind != nil && !strings.HasPrefix(text, e.Kind.Error()) {
		b.WriteString(": ")
		b.WriteString(e.Kind.Error())
	}
	if text != "" {
		b.WriteString(": ")
		b.WriteString(text)
	}
	if e.Kind == ErrBusy && e.awaitedLimit != 0 {
		fmt.Fprintf(&b, "; it was in use with limit %d", e.awaitedLimit)
	}
	if e.OpensIn > 0 {
		fmt.Fprintf(&b, "; it opens in %v", e.OpensIn.Round(time.Millisecond))
	}
	if advice := advise(e.Op, e.Kind); advice != "" {
		b.WriteString("; ")
		b.WriteString(advice)
	}
	if e.waitedForItself {
		// Waiting longer helps only if the holder is another goroutine.
		b.WriteString("; this locker holds the lock itself, and locks are not reentrant")
	}
	return b.String()
}

// Unwrap returns Kind and Err, omitting nil values.
func (e *Error) Unwrap() []error {
	var below []error
	if e.Kind != nil {
		below = append(below, e.Kind)
	}
	if e.Err != nil {
		below = append(below, e.Err)
	}
	return below
}

// advise says what a person can do about an error of this kind.
func advise(op string, kind error) string {
	if op == "close" && kind == ErrReleasePending {
		return "its locks are freed no later than lease expiry"
	}
	if op == "run" {
		return "" // these errors have advice of their own
	}
	switch kind {
	case ErrUnavailable:
		return "check the address and that the service is running"
	case ErrOverloaded:
		return "try again later"
	case ErrBusy:
		if op == "acquire" {
			return "wait longer, or try again later"
		}
		return "wait with Acquire, or try again later"
	case ErrHeldByYou:
		return "release it first: locks are not reentrant"
	case ErrSuperseded:
		return "acquire again"
	case ErrSessionLost:
		return "stop the guarded work, and acquire again"
	case ErrReleasePending:
		return "call Release again if you have the grant, or wait for the lease to expire"
	case ErrLockerClosed:
		return "create a new locker"
	}
	return ""
}

// Wrap describes a failed operation. kind is a sentinel. Either kind or err may be nil.
func Wrap(op, lock string, kind, err error) *Error {
	e := &Error{Op: op, Lock: lock, Kind: kind, Err: err}
	if d, ok := errors.AsType[*driver.Error](err); ok {
		e.Holder, e.Waiters, e.OpensIn = d.Holder, d.Waiters, d.OpensIn
	}
	return e
}

// An ArmError describes the failure to arm the gate at an index of [Request.Gates].
type ArmError struct {
	Gate  Gate
	Index int
	Err   error
}

// Error implements the error interface.
func (e *ArmError) Error() string {
	name := fmt.Sprintf("%T", e.Gate)
	switch g := e.Gate.(type) {
	case fmt.Stringer:
		name = g.String()
	case interface{ Name() string }:
		name = g.Name()
	}
	return fmt.Sprintf("gate not armed: %s (gate %d of those given): %v", name, e.Index+1, e.Err)
}

// Unwrap returns [ErrArm] and the gate's error.
func (e *ArmError) Unwrap() []error { return []error{ErrArm, e.Err} }
