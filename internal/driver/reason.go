package driver

import "errors"

// A Reason is a fact about a failure that a caller needs for its advice. It matches the failure
// under [errors.Is], so that nobody has to read a message.
type Reason string

// The reasons that a server sends.
const (
	Anonymous      Reason = "anonymous"        // the caller has no valid credential
	LacksRight     Reason = "lacks-right"      // its identity may not do this
	NotOperator    Reason = "not-operator"     // the call needs an operator's credential
	HostNotAllowed Reason = "host-not-allowed" // the server refuses the name under which it was reached
	OtherService   Reason = "other-service"    // the server is not one of the expected service
)

// The reasons that a client finds itself.
const (
	NoAnswer      Reason = "no-answer"       // a call has run out of time
	SilentAddress Reason = "silent-address"  // so has a connection to one address
	NoLeader      Reason = "no-leader"       // the servers that answer know no leader
	NoLockService Reason = "no-lock-service" // something else listens at the address
	Starting      Reason = "starting"        // the server is not ready yet
	TLSMismatch   Reason = "tls-mismatch"    // the two sides do not agree on TLS
)

// Error implements error.
func (r Reason) Error() string { return string(r) }

// Is reports whether target is the error's reason.
func (e *Error) Is(target error) bool { return e.Reason != "" && target == e.Reason }

// LacksRoom reports whether a quota has refused a call that may succeed once other holders have ended.
func LacksRoom(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Kind == Limit && (e.Quota == "sessions" || e.Quota == "locks")
}

// An Obstacle adds a [Reason] to an error, and leaves its text and its kind as they are.
type Obstacle struct {
	Reason Reason
	// Detail is the part of the text that makes sense by itself, or "".
	Detail string
	Err    error
}

// Because returns err as an [Obstacle] without a detail.
func Because(r Reason, err error) error { return &Obstacle{Reason: r, Err: err} }

// Error returns the text of Err.
func (o *Obstacle) Error() string { return o.Err.Error() }

// Unwrap returns Err.
func (o *Obstacle) Unwrap() error { return o.Err }

// Is reports whether target is the obstacle's reason.
func (o *Obstacle) Is(target error) bool { return target == o.Reason }

// Details returns the detail of each [Obstacle] for this reason in err. There may be one for each server.
func Details(err error, r Reason) (details []string) {
	if !errors.Is(err, r) {
		return nil
	}
	switch e := err.(type) {
	case *Obstacle:
		if e.Reason == r {
			return []string{e.Detail}
		}
	case interface{ Unwrap() []error }:
		for _, member := range e.Unwrap() {
			details = append(details, Details(member, r)...)
		}
		return details
	case interface{ Hidden() error }: // package ctxerr hides only the end of a context
		return Details(e.Hidden(), r)
	}
	return Details(errors.Unwrap(err), r)
}
