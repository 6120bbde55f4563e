package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/state/core"
	"holdfast/internal/state/nodeloop"
	"holdfast/internal/state/replica"
)

// NotLeaderError is in the chain of an error that names the leader.
type NotLeaderError = nodeloop.NotLeaderError

// RevisionError is in the chain of an error that reports a revision: the one that
// a compare-and-set found, or the one to watch from.
type RevisionError struct{ Revision core.Revision }

// Error implements error.
func (e *RevisionError) Error() string { return fmt.Sprintf("at revision %d", e.Revision) }

// Refuse returns the error for a request that had no effect.
func Refuse(kind driver.Kind, format string, args ...any) *driver.Error {
	return &driver.Error{Kind: kind, Outcome: driver.No, Msg: fmt.Sprintf(format, args...)}
}

// Deny is [Refuse] for a caller that may not make its call.
func Deny(reason driver.Reason, format string, args ...any) *driver.Error {
	e := Refuse(driver.Denied, format, args...)
	e.Reason = reason
	return e
}

// Invalid returns the error for a malformed request.
func Invalid(format string, args ...any) error { return Refuse(driver.Invalid, format, args...) }

// errorKinds are the errors of the node that mean that nothing happened.
var errorKinds = []struct {
	kind driver.Kind
	errs []error
}{
	{driver.Overloaded, []error{nodeloop.ErrOverloaded}},
	{driver.Unsupported, []error{nodeloop.ErrTooNew}},
	{driver.SessionLost, []error{nodeloop.ErrSessionLost}},
	{driver.NotFound, []error{nodeloop.ErrCompacted, nodeloop.ErrPassed, replica.ErrNoMember}},
	{driver.Busy, []error{replica.ErrChangePending, replica.ErrLagging}},
	{driver.Invalid, []error{replica.ErrBadMember}},
	{driver.Conflict, []error{nodeloop.ErrNoTransfer, replica.ErrMemberExists, replica.ErrRemovedID, replica.ErrLosesQuorum}},
	{driver.Unavailable, []error{nodeloop.ErrStopped, nodeloop.ErrPoisoned, ErrUnreachable}},
}

// Classify returns a new error with the kind and outcome of err. The outcome is
// unknown unless err proves that nothing happened.
func Classify(err error) *driver.Error {
	if e, ok := errors.AsType[*driver.Error](err); ok {
		return new(*e)
	}
	e := &driver.Error{Kind: driver.Unavailable, Outcome: driver.Unknown, Err: err}
	if redirect, ok := errors.AsType[*NotLeaderError](err); ok {
		e.Outcome, e.Msg = driver.No, redirect.Error()
		return e
	}
	if errors.Is(err, nodeloop.ErrUnknownOutcome) {
		e.Msg = err.Error() + ": resend the same request to learn whether it took effect"
		return e
	}
	for _, k := range errorKinds {
		if slices.ContainsFunc(k.errs, func(target error) bool { return errors.Is(err, target) }) {
			e.Kind, e.Outcome, e.Msg = k.kind, driver.No, err.Error()
			return e
		}
	}
	if cancelled(err) {
		e.Msg = fmt.Sprintf("the caller stopped waiting (%v): resend the same request", err)
	} else if !errors.Is(err, nodeloop.ErrReplaced) {
		e.Kind = driver.Internal
	}
	return e
}

func cancelled(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// noEffect marks an error that occurred before anything was proposed; nil stays nil.
func noEffect(err error) error {
	if err == nil {
		return nil
	}
	e := Classify(err)
	if e.Outcome = driver.No; cancelled(err) {
		e.Msg = fmt.Sprintf("the call ended (%v) before anything was done", err)
	}
	return e
}

// unknownEffect marks an error after which requests may have taken effect.
func unknownEffect(err error) error {
	e := Classify(err)
	e.Outcome = driver.Unknown
	return e
}

// resultError returns err, or the refusal in res.
func (s *Service) resultError(res core.Result, err error) error {
	if err == nil && res.Status == core.Refused {
		return s.now().refusal(res.Refusal)
	}
	return err
}

func (m Moment) refusal(r *core.Refusal) error {
	kind, ok := ReasonKinds[r.Reason]
	if !ok {
		return Refuse(driver.Internal, "refused for reason %d: %s", r.Reason, r.Msg)
	}
	e := &driver.Error{Kind: kind, Outcome: driver.No, Lock: r.Lock, Msg: r.Msg, Holder: m.holder(r.Holder), Waiters: r.Waiters}
	e.LimitInUse = r.LimitInUse
	if r.Lock != "" {
		e.Msg = fmt.Sprintf("lock %q: %s", r.Lock, r.Msg)
	}
	if r.OpensAt != 0 {
		e.OpensIn = m.Until(r.OpensAt)
		e.Msg += fmt.Sprintf(" (opens in %v)", e.OpensIn.Round(time.Millisecond))
	}
	if r.Run != nil {
		e.Err = &RunError{m.Run(r.Run)}
		e.Msg = fmt.Sprintf("lock %q: %v", r.Lock, e.Err)
	} else if r.Revision != 0 || r.Reason == core.Conflict {
		e.Err = &RevisionError{r.Revision}
	} else if q, ok := r.Quota(); ok {
		e.Quota = q.String()
	}
	return e
}

func (m Moment) holder(h *core.Holder) *driver.Holder {
	if h == nil {
		return nil
	}
	return &driver.Holder{
		Label: h.Label, Host: h.Host, Session: strconv.FormatUint(uint64(h.Session), 10),
		GrantNumber: h.Number, Token: m.Token(&h.Grant).String(), Held: m.Held(&h.Grant),
	}
}

// laneError explains why a request with a lane and number did not end as wanted.
func laneError(r core.Result, req core.Request, want core.Status) error {
	switch r.Status {
	case want:
		return nil
	case core.Settled:
		return unknownEffect(Invalid("n %d is lower than %d, the last on lane %d: the request is outdated and had no effect; use n %d for a new request", req.N, r.Last, req.Lane, r.Last+1))
	case core.Cancelled:
		return Refuse(driver.Cancelled, "the request was cancelled, and neither holds nor waits for the lock: use n + 1 for a new request")
	case core.Done:
		return Invalid("this lane and n were used for a put or delete: use n + 1 for a new request")
	}
	return Invalid("this lane and n were used for an acquire: use n + 1 for a new request")
}

func sessionLost(id core.SessionID) error {
	e := Refuse(driver.SessionLost, "session %d does not exist: if it ended or expired, its grants and queued requests are gone; open a new one", id)
	if f := float64(id); id > 1<<53 && (core.SessionID(f) == id || strconv.FormatFloat(f, 'f', -1, 64) == strconv.FormatUint(uint64(id), 10)) {
		e.Msg += " (the ID may have been rounded: in JavaScript, keep it as a string)"
	}
	return e
}
