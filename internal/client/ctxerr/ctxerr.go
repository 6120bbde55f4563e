// Package ctxerr describes the end of the caller's context, and keeps the end of an internal
// context from being mistaken for it.
package ctxerr

import (
	"context"
	"errors"
	"strings"
)

// WithCause returns an error that wraps both ctx.Err and the cause of ctx. If the cause already
// matches ctx.Err, it returns only ctx.Err, unless that cause is an earlier result of WithCause.
func WithCause(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if outer, ok := cause.(*caused); ok && outer.err == err {
		return outer // ctx is the context of an enclosing call's work
	}
	if cause == nil || errors.Is(cause, err) {
		return err
	}
	return &caused{err, cause}
}

type caused struct{ err, cause error }

func (e *caused) Error() string   { return e.err.Error() + ": " + e.cause.Error() }
func (e *caused) Unwrap() []error { return []error{e.err, e.cause} }

// Hide returns an error that matches everything that err matches, except
// context.Canceled and context.DeadlineExceeded.
func Hide(err error) error {
	if !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return &hidden{err}
}

type hidden struct{ err error }

var reword = strings.NewReplacer(context.Canceled.Error(), "timed out", context.DeadlineExceeded.Error(), "timed out")

func (h *hidden) Error() string { return reword.Replace(h.err.Error()) }

func (h *hidden) Is(target error) bool {
	return target != context.Canceled && target != context.DeadlineExceeded && errors.Is(h.err, target)
}

// Hidden lets driver.Details visit every branch of the chain.
func (h *hidden) Hidden() error { return h.err }

func (h *hidden) As(target any) bool { return errors.As(h.err, target) }
