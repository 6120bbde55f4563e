package door

import (
	"context"
	"errors"
	"sync"
)

// ErrOvertaken is returned on a stream that was ended because a newer holder is
// waiting. Earlier messages may have taken effect.
var ErrOvertaken = errors.New("stream ended because a newer holder is waiting: stop, and acquire the lock again")

// A Stream is an admitted streaming request. Because it could run indefinitely, it
// ends at its next message once a newer holder is waiting or the process loses the
// mark store.
type Stream struct {
	over <-chan struct{}
}

// Stream wraps v in a Stream. The returned context, for the handler, ends with the
// stream; cancel releases its resources. The caller must still call v.Leave after the
// handler returns.
func (v *Visit) Stream(ctx context.Context) (_ *Stream, _ context.Context, cancel func()) {
	ctx, end := context.WithCancelCause(ctx)
	over := make(chan struct{})
	overtaken := sync.OnceFunc(func() {
		v.MarkCancelled()
		close(over)
		end(ErrOvertaken)
	})
	v.OnOvertaken(overtaken)
	stop := v.OnLost(overtaken)
	stopWatching := v.watch(ctx)
	return &Stream{over}, ctx, func() {
		stopWatching()
		stop()
		end(nil)
	}
}

// Message calls do to send or receive one message. If the stream is overtaken,
// Message returns [ErrOvertaken] without waiting, because the peer may be paused. do
// may then keep running until the underlying stream ends, and any message that it
// receives must not be used.
func (s *Stream) Message(do func() error) error {
	if s.Overtaken() {
		return ErrOvertaken
	}
	done := make(chan error, 1)
	go func() { done <- do() }()
	select {
	case err := <-done:
		if s.Overtaken() {
			return ErrOvertaken
		}
		return err
	case <-s.over:
		return ErrOvertaken
	}
}

// Overtaken reports whether a newer holder is waiting.
func (s *Stream) Overtaken() bool {
	select {
	case <-s.over:
		return true
	default:
		return false
	}
}
