package wire

import (
	"context"
	"errors"
	"io"
	"math"
	"strings"

	"connectrpc.com/connect"

	"holdfast/internal/driver"
	"holdfast/internal/wire/holdfastv1"
)

// A Remote is the cause of every [*driver.Error] that was received with an ErrorInfo.
// It carries the details for which driver.Error has no field.
type Remote struct {
	// Info is the error's detail as it was received; read only.
	Info *holdfastv1.ErrorInfo
}

// Error implements error.
func (r *Remote) Error() string { return r.Info.GetMessage() }

// Revision is the revision that a compare-and-set found; 0 if the error is
// not about one.
func (r *Remote) Revision() uint64 { return r.Info.GetRevision() }

// Leader returns the leader's client address ("" if unknown) and term, as known to
// the server that responded.
func (r *Remote) Leader() (address string, term uint64) {
	return r.Info.GetLeaderAddress(), r.Info.GetTerm()
}

// RemoteOf returns the [Remote] in err's chain, or nil.
func RemoteOf(err error) *Remote {
	if r, ok := errors.AsType[*Remote](err); ok {
		return r
	}
	return nil
}

// codes says which connect code (and so which HTTP status) stands for a kind.
// The code is for people and proxies; clients decide by ErrorInfo.
var codes = map[driver.Kind]connect.Code{
	driver.Internal:    connect.CodeInternal,
	driver.Invalid:     connect.CodeInvalidArgument,
	driver.Unsupported: connect.CodeUnimplemented,
	driver.Denied:      connect.CodePermissionDenied,
	driver.Unavailable: connect.CodeUnavailable,
	driver.Overloaded:  connect.CodeResourceExhausted,
	driver.Busy:        connect.CodeAborted,
	driver.HeldByYou:   connect.CodeAborted,
	driver.Closed:      connect.CodeAborted,
	driver.Cancelled:   connect.CodeCanceled,
	driver.Limit:       connect.CodeFailedPrecondition,
	driver.SessionLost: connect.CodeNotFound,
	driver.NotHeld:     connect.CodeFailedPrecondition,
	driver.NotFound:    connect.CodeNotFound,
	driver.Conflict:    connect.CodeAborted,
	driver.Stale:       connect.CodeFailedPrecondition,
}

// Code returns the Connect code for kind.
func Code(kind driver.Kind) connect.Code {
	if c, ok := codes[kind]; ok {
		return c
	}
	return connect.CodeInternal
}

// Error converts e to a Connect error with an [ErrorInfo] detail. The kind and
// outcome are also sent as the headers Holdfast-Error-Kind and
// Holdfast-Error-Outcome.
func Error(e *driver.Error) *connect.Error {
	c := connect.NewError(Code(e.Kind), errors.New(e.Error()))
	c.Meta().Set("Holdfast-Error-Kind", e.Kind.String())
	c.Meta().Set("Holdfast-Error-Outcome", e.Outcome.String())
	if d, err := connect.NewErrorDetail(ErrorInfo(e)); err == nil {
		c.AddDetail(d)
	}
	return c
}

// ErrorInfo is e's form on the wire. If a [Remote] is in e's chain, its
// revision, leader, term and run are kept.
func ErrorInfo(e *driver.Error) *holdfastv1.ErrorInfo {
	bare := *e
	bare.Holder = nil // the message is without it: the reader adds it again
	info := &holdfastv1.ErrorInfo{
		Kind:      e.Kind.String(),
		Outcome:   e.Outcome.String(),
		Lock:      e.Lock,
		Message:   bare.Error(),
		Waiters:   uint32(min(max(e.Waiters, 0), math.MaxUint32)),
		OpensInMs: MillisUp(e.OpensIn),
		Quota:     e.Quota,
		Reason:    string(e.Reason),

		LimitInUse: e.LimitInUse,
	}
	if r := RemoteOf(e.Err); r != nil {
		info.Revision, info.LeaderAddress, info.Term = r.Info.GetRevision(), r.Info.GetLeaderAddress(), r.Info.GetTerm()
		info.Run = r.Info.GetRun()
	}
	if h := e.Holder; h != nil {
		id, _ := ParseID(h.Session)
		info.Holder = &holdfastv1.Holder{
			Grant: h.GrantNumber, Token: h.Token, SessionId: id,
			Label: h.Label, Host: h.Host, HeldMs: Millis(h.Held),
		}
	}
	return info
}

// FromErrorInfo is the inverse of [ErrorInfo]. An unrecognized kind becomes Internal,
// and an unrecognized outcome Unknown. It returns nil for nil.
func FromErrorInfo(info *holdfastv1.ErrorInfo) *driver.Error {
	if info == nil {
		return nil
	}
	e := &driver.Error{
		Kind:    driver.ParseKind(info.GetKind()),
		Outcome: parseOutcome(info.GetOutcome()),
		Lock:    info.GetLock(),
		Msg:     info.GetMessage(),
		Waiters: int(info.GetWaiters()),
		OpensIn: FromMillis(info.GetOpensInMs()),
		Quota:   info.GetQuota(),
		Reason:  driver.Reason(info.GetReason()),
		Err:     &Remote{Info: info},

		LimitInUse: info.GetLimitInUse(),
	}
	if h := info.GetHolder(); h != nil {
		e.Holder = &driver.Holder{
			Label: h.GetLabel(), Host: h.GetHost(), Session: FormatID(h.GetSessionId()),
			GrantNumber: h.GetGrant(), Token: h.GetToken(), Held: FromMillis(h.GetHeldMs()),
		}
	}
	return e
}

func parseOutcome(s string) driver.Outcome {
	switch s {
	case driver.No.String():
		return driver.No
	case driver.Yes.String():
		return driver.Yes
	}
	return driver.Unknown
}

// FromError classifies the error of a client's call. It uses the server's ErrorInfo
// if there is one. Other errors come from the transport, a proxy or the RPC layer:
// their outcome is No if the call was refused before it reached the service, and
// Unknown otherwise. A broken connection has kind Unavailable. It returns nil for
// nil.
func FromError(err error) *driver.Error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*driver.Error](err); ok {
		return e
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return &driver.Error{Kind: driver.Unavailable, Outcome: driver.Unknown, Err: err}
	}
	c, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return &driver.Error{Kind: driver.Unavailable, Outcome: driver.Unknown, Err: err}
	}
	for _, d := range c.Details() {
		if m, err := d.Value(); err == nil {
			if info, ok := m.(*holdfastv1.ErrorInfo); ok {
				return FromErrorInfo(info)
			}
		}
	}
	e := &driver.Error{Kind: driver.Unavailable, Outcome: driver.Unknown, Err: err}
	local := !connect.IsWireError(c)
	if local && brokeOff(c) {
		return e
	}
	switch c.Code() {
	case connect.CodeInvalidArgument:
		e.Kind, e.Outcome = driver.Invalid, driver.No
		if local { // the answer, not the request
			e.Kind, e.Outcome = driver.Internal, driver.Unknown
		}
	case connect.CodeUnimplemented:
		e.Kind, e.Outcome = driver.Unsupported, driver.No
	case connect.CodePermissionDenied, connect.CodeUnauthenticated:
		e.Kind, e.Outcome = driver.Denied, driver.No
	case connect.CodeResourceExhausted:
		// The reader's or the sender's frame limit. Which of both is not
		// said, so the outcome stays open.
		e.Kind = driver.Limit
	case connect.CodeInternal, connect.CodeDataLoss:
		e.Kind = driver.Internal
	}
	return e
}

// brokeOff reports whether an error that connect made by itself says that the
// line broke, or the server reset the call, in the middle of it. Connect gives
// that codes from Internal to PermissionDenied, and the errors of HTTP/2 have
// no type: their texts must do. A text that is not known here is Unavailable
// too unless its code says more.
func brokeOff(c *connect.Error) bool {
	text := c.Message()
	return errors.Is(c, io.ErrUnexpectedEOF) ||
		strings.HasPrefix(text, "protocol error: incomplete envelope") ||
		strings.Contains(text, "stream error: ") ||
		text == "unary response has zero messages"
}
