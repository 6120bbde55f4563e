package s3gate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"holdfast/fence"
)

// Do replaces the payload of the guarded object if t is not stale. It
//
//  1. arms the gate with t if it is not armed yet;
//  2. calls fn with an Update, which holds the old payload and takes the new;
//  3. judges t again and puts the new payload, on condition that the object is
//     still the one that was judged.
//
// fn may take long, and may be stopped, and so may the put: it holds nobody up.
// Another holder may then raise the mark, and step 3 refuses t with a
// [*fence.StaleError].
//
// If fn asked for the old payload, and that was replaced before step 3 (with
// the same token: by another goroutine, a child process, another shared
// holder), Do returns an error that wraps [ErrChanged], so that no update is
// lost; the caller may call Do again. If fn writes nothing, the object is left
// as it is.
//
// When ctx ends during step 3, Do still waits, up to Config.Bound, to learn
// what became of the put. After an error the payload is as it was, except after
// [ErrOutcomeUnknown]. The error of fn is returned as it is. A refusal wraps
// [fence.ErrRefused] or [fence.ErrMalformed]; if others were always first, the
// error wraps [fence.ErrUndrained], as for Arm.
func (g *Gate) Do(ctx context.Context, t fence.Token, fn func(context.Context, *Update) error) error {
	if fn == nil {
		return errors.New("s3gate: Do needs a function that writes")
	}
	was, err := g.begin(ctx, t)
	if err != nil {
		return err
	}
	u := &Update{was: was.envelope}
	defer u.close() // also when fn panics
	if err := fn(ctx, u); err != nil {
		return err
	}
	if !u.close() {
		return nil
	}
	return g.finish(ctx, t, was, u.onto)
}

// begin arms the gate with t, and returns the object from which a write starts.
func (g *Gate) begin(ctx context.Context, t fence.Token) (version, error) {
	was, err := g.arm(ctx, t, fence.ToWrite)
	if err == nil && was.etag == "" { // just raised
		was, err = g.loadBounded(ctx)
		err = g.unsettled(t, err)
	}
	g.tell(ctx, fence.ToWrite, t, err)
	return was, err
}

// finish judges t for the last time and puts what next makes of the object. If
// another write comes first, next is called again with what that has left.
func (g *Gate) finish(ctx context.Context, t fence.Token, was version, next func(envelope) (envelope, error)) error {
	bounded, cancel := g.withBound(context.WithoutCancel(ctx))
	defer cancel()
	first := true
	_, err := g.change(bounded, was, func(e envelope) (envelope, error) {
		verdict, err := fence.Judge(g.guard, e.active, e.mark(t.Domain, t.Slot), t, fence.ToWrite)
		if err == nil && (!first || len(e.payload) >= progressStep) {
			err = g.overtaken(bounded, t)
		}
		first = false
		switch {
		case err != nil:
			return e, err
		case verdict != fence.Accept:
			return e, fmt.Errorf("%w: gate %s: the mark fell below %d, from which this write began: was the object restored?", fence.ErrRecord, g.guard.Gate, t.Number)
		case ctx.Err() != nil:
			return e, fmt.Errorf("gate %s: nothing was written: %w", g.guard.Gate, context.Cause(ctx))
		}
		after, err := next(e)
		if errors.Is(err, ErrChanged) {
			err = fmt.Errorf("gate %s: %w, by another holder of token %d; call Do again", g.guard.Gate, err, t.Number)
		}
		return after, err
	})
	if !errors.Is(err, ErrOutcomeUnknown) {
		err = g.unsettled(t, err)
	}
	g.tell(ctx, fence.ToWrite, t, err)
	return err
}

// An Update is a new payload in the making. It is valid until the function that
// it was given to returns.
type Update struct {
	was envelope

	mu     sync.Mutex // against use after the function has returned
	closed bool
	asked  bool // Old was called
	wrote  bool
	remove bool
	parts  [][]byte // joined once: a growing buffer would leave copies behind
}

// Old returns the payload that the object has now; do not change it. If it has
// none, the error wraps [fs.ErrNotExist].
func (u *Update) Old() ([]byte, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed {
		return nil, ErrUpdateClosed
	}
	u.asked = true
	if u.was.origin == "" {
		return nil, fmt.Errorf("the guarded object has no payload: %w", fs.ErrNotExist)
	}
	return u.was.payload, nil
}

// Write appends p to the new payload. A Write of nothing makes it empty.
func (u *Update) Write(p []byte) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed {
		return 0, ErrUpdateClosed
	}
	u.wrote, u.remove = true, false
	if last := len(u.parts) - 1; last >= 0 && len(u.parts[last])+len(p) <= 4<<10 {
		u.parts[last] = append(u.parts[last], p...)
	} else {
		u.parts = append(u.parts, bytes.Clone(p))
	}
	return len(p), nil
}

// Remove takes the payload away, and what was written to u. The object stays,
// for it holds the marks.
func (u *Update) Remove() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed {
		return ErrUpdateClosed
	}
	u.wrote, u.remove = true, true
	u.parts = nil
	return nil
}

// onto returns the object with the new payload. An old one that fn has asked for
// must still be there.
func (u *Update) onto(now envelope) (envelope, error) {
	switch {
	case u.asked && now.origin != u.was.origin:
		return now, ErrChanged
	case u.remove:
		return now.empty(), nil
	}
	if len(u.parts) > 1 {
		u.parts = [][]byte{bytes.Join(u.parts, nil)}
	}
	return now.holding(u.parts[0]), nil
}

// close ends the use of u and reports whether there is anything to put.
func (u *Update) close() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.closed = true
	return u.wrote
}
