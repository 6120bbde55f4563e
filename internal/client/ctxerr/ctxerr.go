// Package ctxerr keeps the end of an internal context from being mistaken for the
// end of the caller's.
package ctxerr

import (
	"context"
	"errors"
	"strings"
)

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

func (h *hidden) As(target any) bool { return errors.As(h.err, target) }
