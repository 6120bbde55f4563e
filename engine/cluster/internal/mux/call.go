package mux

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"holdfast/driver"
	"holdfast/internal/client/asyncdriver"
	"holdfast/wire"
	"holdfast/wire/holdfastv1"
)

type callKind uint8

const (
	callOpen callKind = iota + 1 // also attaches the stream to the new session
	callAcquire
	callRelease
	callCancel
	callEnd
	callKeepalive // has no frame of its own; see [Stream.takeKeepalives]
	callAttach    // sent by a stream itself, without a caller
	callProbe     // likewise
)

// A call is the one record of a request: its frame, its progress, and its caller's
// result. It needs no goroutine, and outlives streams: each new stream sends it again
// until it is settled. A response finds it only by the frame ID in [Stream.sent].
type call struct {
	mux      *Mux
	kind     callKind
	sess     *Session               // nil if the request belongs to no Session
	frame    holdfastv1.ClientFrame // only the body; each stream adds a frame ID
	id       driver.RequestID       // of an acquire; N is 0 for all others
	grantID  string                 // of a release
	queued   func()                 // called when the server queues the acquire; may be nil
	receiver asyncdriver.Receiver

	// The remaining fields are guarded by Mux.mu.

	seq     uint64 // order of start, which resending keeps
	sent    int    // streams that the request was handed to; if 0, no server has seen it
	settled bool   // answered, or abandoned by all its waiters
	// waiters are the calls that take this request's response: the call itself, and any
	// that repeated the request while it was unsettled.
	waiters []*call
	self    [1]*call // backs waiters
	// late, if not nil, takes a response that arrives after all waiters have given up. It
	// returns what to call once Mux.mu is released.
	late func(response) (notify func())

	awaited *call  // the call among whose waiters this one is; nil once it has a result
	result  result // set once, before the receiver is notified
}

// A response settles a request. It holds an error, or what the server sent.
type response struct {
	err       *driver.Error
	frame     *holdfastv1.ServerFrame // may be reused once Mux.mu is released
	keepalive *holdfastv1.KeepAliveResponse
	stream    *Stream // whose reader is handling it; nil on any other goroutine
}

// A result is a response as the caller sees it.
type result struct {
	err       *driver.Error
	grant     driver.Grant                  // acquired or released
	keepalive *holdfastv1.KeepAliveResponse // of a keepalive
	session   *Session                      // of an open
}

// failure avoids a non-nil error that holds a nil pointer.
func (r *result) failure() error {
	if r.err == nil {
		return nil
	}
	return r.err
}

// start sends c, or fails it with err if that is not nil. r is notified of the result.
func (c *call) start(r asyncdriver.Receiver, err *driver.Error) {
	m := c.mux
	c.receiver = r
	m.mu.Lock()
	defer m.mu.Unlock()
	if err = cmp.Or(err, c.refusal()); err != nil {
		c.finish(response{err: err})
		return
	}
	if c.id.N > 0 {
		if same := c.sess.acquires[c.id]; same != nil {
			c.awaited, same.waiters = same, append(same.waiters, c)
			return
		}
		c.sess.acquires[c.id] = c
	}
	m.mu.seq++
	c.seq, c.awaited, c.waiters = m.mu.seq, c, append(c.self[:0], c)
	if c.kind == callOpen {
		m.mu.opens[c] = struct{}{}
	} else {
		c.sess.calls[c] = struct{}{}
		c.sess.register()
	}
	if m.mu.current != nil {
		m.mu.current.offer(c)
	}
}

// refusal returns why c cannot be started, or nil. It requires Mux.mu.
func (c *call) refusal() *driver.Error {
	switch {
	case c.mux.mu.closed:
		return NotSent(ErrClosed)
	case c.sess != nil && c.sess.lostErr != nil:
		return c.sess.lostErr
	case c.kind == callKeepalive && c.sess.ending:
		return endedByOwner()
	}
	return nil
}

// wait is the blocking form of start. It aborts c when ctx ends.
func (c *call) wait(ctx context.Context, err *driver.Error) *result {
	if err == nil && ctx.Err() != nil {
		err = NotSent(ctx.Err())
	}
	done := make(doneChan)
	c.start(done, err)
	select {
	case <-done:
	case <-ctx.Done():
		c.Abort(ctx.Err())
	}
	return &c.result
}

type doneChan chan struct{}

func (d doneChan) Done(driver.Grant, driver.Pulse, error) { close(d) }

// Abort implements [asyncdriver.Call]. The request goes on if it has other waiters.
func (c *call) Abort(cause error) {
	m := c.mux
	m.mu.Lock()
	defer m.mu.Unlock()
	req := c.awaited
	if req == nil {
		return
	}
	if r, ok := c.receiver.(asyncdriver.LateReceiver); ok && errors.Is(cause, context.DeadlineExceeded) {
		req.late = c.lateTo(r)
	}
	if req.waiters = slices.DeleteFunc(req.waiters, func(w *call) bool { return w == c }); len(req.waiters) == 0 {
		req.retire()
	}
	if m.mu.current == nil || m.leaderless() {
		cause = m.unreachable(cause)
	} else {
		cause = fmt.Errorf("no answer yet: %w", cause)
	}
	c.finish(response{err: req.unanswered(cause)})
}

// unanswered returns the error of a request that ends without a response. It and the
// methods below it require Mux.mu.
func (c *call) unanswered(cause error) *driver.Error {
	if c.sent == 0 {
		return NotSent(cause)
	}
	return &driver.Error{Kind: driver.Unavailable, Outcome: driver.Unknown, Err: cause}
}

// settle gives the request's response to its waiters, unless it is settled already.
func (c *call) settle(res response) {
	if c.settled {
		return
	}
	c.retire()
	c.late = nil
	for _, w := range c.waiters {
		w.finish(res)
	}
	c.waiters = nil
}

// settleLate passes on the response to a request that is settled already.
func (c *call) settleLate(res response) {
	if c.late != nil {
		res.stream.callbacks = append(res.stream.callbacks, c.late(res))
		c.late = nil
	}
}

// lateTo returns a value for call.late that passes c's result to r.
func (c *call) lateTo(r asyncdriver.LateReceiver) func(response) func() {
	return func(res response) func() {
		out := c.interpret(res)
		return func() { r.Late(out.grant, wire.FromKeepAlive(out.keepalive), out.failure()) }
	}
}

// retire keeps the request from being sent again.
func (c *call) retire() {
	c.settled = true
	switch {
	case c.kind == callOpen:
		delete(c.mux.mu.opens, c)
	case c.sess != nil:
		delete(c.sess.calls, c)
	}
	if c.id.N > 0 {
		delete(c.sess.acquires, c.id)
	}
}

// finish records the caller's result. The receiver is notified without Mux.mu, by the
// stream's reader or else by a new goroutine.
func (c *call) finish(res response) {
	c.awaited, c.result = nil, c.interpret(res)
	if c.sess != nil {
		c.sess.forgetIfDone()
	}
	st := res.stream
	if st == nil {
		go c.notify()
		return
	}
	st.finished = append(st.finished, c)
	if c.kind == callAcquire || c.kind == callRelease {
		st.expected++
	}
}

// interpret turns a response into c's result, and notes what the session holds.
func (c *call) interpret(res response) result {
	switch {
	case c.kind == callAcquire:
		return c.acquired(res)
	case c.kind == callRelease:
		return c.released(res)
	case c.kind == callOpen && res.err == nil:
		return c.opened(res)
	}
	return result{err: res.err, keepalive: res.keepalive}
}

// notify must be called without Mux.mu.
func (c *call) notify() {
	c.receiver.Done(c.result.grant, wire.FromKeepAlive(c.result.keepalive), c.result.failure())
}

// size returns an upper bound on the encoded size of the call's frame.
func (c *call) size() int {
	const numbers = 120
	if m := c.frame.GetAcquire(); m != nil || c.kind == callRelease {
		return numbers + len(m.GetLock()) + len(m.GetValue())
	}
	return proto.Size(&c.frame)
}

// inOrder returns the calls in the order in which they were started.
func inOrder(calls map[*call]struct{}) []*call {
	return slices.SortedFunc(maps.Keys(calls), func(a, b *call) int { return cmp.Compare(a.seq, b.seq) })
}
