package driver

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Outcome reports whether a state-changing call took effect.
type Outcome uint8

// Outcomes. The zero value is Unknown, which is safe for unclassified errors.
const (
	// Unknown means that the call may have taken effect, or may do so later.
	Unknown Outcome = iota
	// No means that the call did not take effect and never will.
	No
	// Yes means that the call took effect despite the error.
	Yes
)

// String returns the name of the outcome.
func (o Outcome) String() string {
	switch o {
	case No:
		return "no"
	case Yes:
		return "yes"
	}
	return "unknown"
}

// Kind classifies an error by how the caller should handle it.
type Kind uint8

// Error kinds.
const (
	// Internal indicates a bug or an invalid response.
	Internal Kind = iota

	// Before anything is done:

	// Invalid indicates an invalid request. The message gives the reason.
	Invalid
	// Unsupported means that the service does not support the request.
	Unsupported
	// Denied means that the caller lacks permission.
	Denied

	// While a service is looked for:

	// Unavailable means that no working server was reached in time.
	Unavailable
	// Overloaded means that the service is shedding load. Retry later.
	Overloaded

	// While a lock is asked for:

	// Busy means that a non-blocking request found the lock held.
	Busy
	// HeldByYou means that the session already holds the lock. Locks are not reentrant.
	HeldByYou
	// Closed means that the lock is temporarily closed (once-per), even to waiters.
	Closed
	// Cancelled means that the session cancelled the request.
	Cancelled
	// Limit means that a limit was reached, or the lock is in use with a different number
	// of permits.
	Limit

	// While something is held:

	// SessionLost means that the session ended, along with its grants and requests.
	SessionLost
	// NotHeld means that the grant is no longer held.
	NotHeld

	// About a lock's value:

	// NotFound means that the lock, session or value does not exist.
	NotFound
	// Conflict means that a compare-and-set found a different revision.
	Conflict
	// Stale means that the request's token is not the current one.
	Stale
)

var kindNames = [...]string{
	Internal: "internal", Invalid: "invalid", Unsupported: "unsupported", Denied: "denied",
	Unavailable: "unavailable", Overloaded: "overloaded",
	Busy: "busy", HeldByYou: "held-by-you", Closed: "closed", Cancelled: "cancelled", Limit: "limit",
	SessionLost: "session-lost", NotHeld: "not-held",
	NotFound: "not-found", Conflict: "conflict", Stale: "stale",
}

// String returns the name used on the wire and in logs.
func (k Kind) String() string {
	if int(k) < len(kindNames) {
		return kindNames[k]
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

// ParseKind is the inverse of [Kind.String]; an unknown name is Internal.
func ParseKind(s string) Kind {
	for k, name := range kindNames {
		if name == s {
			return Kind(k)
		}
	}
	return Internal
}

// An Error describes a failed [Session] call. The engine classifies it, and package
// holdfast adds the operation and lock name.
type Error struct {
	Kind    Kind
	Outcome Outcome
	// Lock is the lock's name, if the error is about one.
	Lock string
	// Msg is a human-readable message. If it is empty, Err's message is used.
	Msg string
	// Holder is the lock's holder, for Busy, HeldByYou, NotHeld and Limit.
	Holder *Holder
	// Waiters is the length of the lock's queue.
	Waiters int
	// OpensIn is how long a Closed lock stays closed; 0 if not known.
	OpensIn time.Duration
	// Quota names the identity's quota that has refused the call, as the policy does, or is "".
	Quota string
	// LimitInUse is the other limit with which the lock is in use, for Limit, or is 0.
	LimitInUse uint32
	// Reason tells errors of one kind apart, or is "".
	Reason Reason
	// Err is the underlying cause, or nil.
	Err error
}

// A Holder describes a lock's holder, for display.
type Holder struct {
	Label       string
	Host        string
	Session     string
	GrantNumber uint64
	Token       string // text form, "" if the engine has none
	Held        time.Duration
}

// Error implements error.
func (e *Error) Error() string {
	var b strings.Builder
	switch {
	case e.Msg != "":
		b.WriteString(e.Msg)
	case e.Err != nil:
		b.WriteString(e.Err.Error())
	default:
		b.WriteString(e.Kind.String())
	}
	if h := e.Holder; h != nil {
		fmt.Fprintf(&b, "; held by %s for %s (grant %d)", h.who(), h.Held.Round(time.Millisecond), h.GrantNumber)
		fmt.Fprintf(&b, ", %d waiting", e.Waiters)
	}
	return b.String()
}

func (h *Holder) who() string {
	switch {
	case h.Label != "" && h.Host != "":
		return fmt.Sprintf("%q on %s", h.Label, h.Host)
	case h.Label != "":
		return fmt.Sprintf("%q", h.Label)
	case h.Host != "":
		return "a client on " + h.Host
	}
	return "session " + h.Session
}

// Unwrap returns the underlying cause.
func (e *Error) Unwrap() error { return e.Err }

// PartialRenewal is the error of a keepalive that renewed the session and all of its grants
// except some. An engine returns it if its grants expire separately, on servers that fail
// separately. The missed grants keep their deadlines, and the others get a new one.
type PartialRenewal struct {
	Missed []string // the IDs of the grants that were not renewed
	Pulse  Pulse
	Err    error // why; wraps a [*Error]
}

// Error returns the text of Err.
func (p *PartialRenewal) Error() string { return p.Err.Error() }

// Unwrap returns why the grants were missed.
func (p *PartialRenewal) Unwrap() error { return p.Err }

// ErrNoConnection is in the chain of an engine's error if the application's own connection pool
// kept a call from the service. That error has its own cause and advice.
var ErrNoConnection = errors.New("no connection from the application's pool")

// KindOf returns the kind of err, or Internal if no [*Error] is in its chain.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	return Internal
}

// OutcomeOf returns the outcome of err, or Unknown if no [*Error] is in its chain.
func OutcomeOf(err error) Outcome {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Outcome
	}
	return Unknown
}
