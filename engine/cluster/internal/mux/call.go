package mux

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/internal/client/inflight"
	"holdfast/internal/driver"
	"holdfast/internal/wire"
	"holdfast/internal/wire/holdfastv1"
)

type callKind uint8

const (
	callOpen callKind = iota + 1 // also attaches the stream to the new session
	callAcquire
	callConfirm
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
	mux  *Mux
	kind callKind
	sess *Session // nil if the request belongs to no Session
	// frame holds the request's body, which never changes. It is nil for a release and for
	// an acquire without options, whose body is made from the next fields.
	frame     *holdfastv1.ClientFrame
	id        driver.RequestID // of an acquire
	lock      string           // likewise
	try       bool             // likewise
	candidate bool             // likewise
	failed    bool             // of a release
	grant     uint64           // likewise
	queued    func()           // called when the server queues the acquire; may be nil
	began     time.Time        // of a keepalive
	receiver  driver.Receiver

	// The remaining fields are guarded by Mux.mu.

	link     inflight.Link[call] // among the unsettled calls of its session, or the opens
	lane     *lane               // of an acquire
	sent     int                 // streams that the request was handed to; if 0, no server has seen it
	settled  bool                // answered, or abandoned by all its waiters
	reusable bool                // see [call.succeed]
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
	grant     driver.Grant                  // of an acquire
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
func (c *call) start(r driver.Receiver, err *driver.Error) {
	m := c.mux
	c.receiver = r
	if c.kind == callKeepalive {
		c.began = time.Now()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.kind == callAcquire {
		c.lane = c.sess.lane(c.id.Lane)
	}
	if err = cmp.Or(err, c.refusal()); err != nil {
		c.finish(response{err: err})
		return
	}
	if c.lane != nil {
		if same := c.lane.find(c.id.N); same != nil {
			c.awaited, same.waiters = same, append(same.waiters, c)
			return
		}
		c.lane.acquires = append(c.lane.acquires, c)
	}
	c.awaited, c.waiters = c, append(c.self[:0], c)
	if c.kind == callOpen {
		m.mu.opens.Add(&c.link, c)
	} else {
		c.sess.calls.Add(&c.link, c)
		c.sess.register()
	}
	if m.mu.current != nil {
		m.mu.current.offer(c)
	} else {
		m.demandStream()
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

// Abort implements [driver.AsyncCall]. The request goes on if it has other waiters.
func (c *call) Abort(cause error) {
	m := c.mux
	m.mu.Lock()
	defer m.mu.Unlock()
	req := c.awaited
	if req == nil {
		return
	}
	if r, ok := c.receiver.(driver.LateReceiver); ok && errors.Is(cause, context.DeadlineExceeded) {
		req.late = c.lateTo(r)
	}
	if req.waiters = slices.DeleteFunc(req.waiters, func(w *call) bool { return w == c }); len(req.waiters) == 0 {
		req.retire()
	}
	if m.mu.current == nil || m.leaderless() {
		cause = m.unreachable(cause)
	} else {
		cause = driver.Because(driver.NoAnswer, fmt.Errorf("no answer yet: %w", cause))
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

// succeed settles a request with the successful response to its frame, which the stream
// no longer waits for. If that was its only frame and c its only waiter, no further
// response can find c, and it may be reused.
func (c *call) succeed(res response) {
	c.reusable = c.sent == 1 && len(c.waiters) == 1 && c.waiters[0] == c
	c.settle(res)
}

// settleLate passes on the response to a request that is settled already.
func (c *call) settleLate(res response) {
	if c.late != nil {
		res.stream.callbacks = append(res.stream.callbacks, c.late(res))
		c.late = nil
	}
}

// lateTo returns a value for call.late that passes c's result to r.
func (c *call) lateTo(r driver.LateReceiver) func(response) func() {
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
		c.mux.mu.opens.Remove(&c.link)
	case c.sess != nil:
		c.sess.calls.Remove(&c.link)
	}
	if l := c.lane; l != nil {
		l.acquires = slices.DeleteFunc(l.acquires, func(other *call) bool { return other == c })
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
	if c.kind == callAcquire || c.kind == callConfirm || c.kind == callRelease {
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
	case c.kind == callKeepalive && res.err == nil && c.began.After(c.sess.renewed):
		c.sess.renewed = c.began
	}
	return result{err: res.err, keepalive: res.keepalive}
}

// notify must be called without Mux.mu.
func (c *call) notify() {
	c.receiver.Done(c.result.grant, wire.FromKeepAlive(c.result.keepalive), c.result.failure())
}
