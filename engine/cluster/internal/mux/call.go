package mux

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"holdfast/driver"
	"holdfast/wire/holdfastv1"
)

// callKind says how the stream treats a call.
type callKind uint8

const (
	callOpen      callKind = iota + 1 // starts a session, and attaches the stream to it
	callAttach                        // the stream's own: attaches to a session again
	callKeepalive                     // has no frame of its own, see beat
	callSession                       // any other call of a session
	callProbe                         // the stream's own: checks that the server still answers
)

// A call is one request that has no final answer yet. It outlives streams: the
// link sends it on each new one until it is settled. All fields below frame
// are guarded by Mux.mu.
type call struct {
	kind  callKind
	sess  *Session                // nil for an open
	frame *holdfastv1.ClientFrame // the body; the stream adds its own frame ID. nil for a keepalive
	id    driver.RequestID        // of an acquire; N is 0 for all others
	// queued is called when the server says that the acquire waits; or nil.
	queued func()

	seq uint64 // order of start, kept when calls are sent again
	// sent counts the streams that the call was handed to. 0: no server can
	// have seen it.
	sent int
	// settled: answered, or given up by everybody. It is not sent again.
	settled bool
	// callers wait for the final answer. There are several if a request was
	// asked for again while it was under way.
	callers []caller
	// late, if not nil, takes an answer that comes after the callers have given up. It
	// returns what to call once Mux.mu is free.
	late func(response) (notify func())
}

// A caller gets the final answer once, with Mux.mu held.
type caller interface{ deliver(response) }

// blockedCaller is a caller that waits on a channel of capacity 1.
type blockedCaller chan response

func (c blockedCaller) deliver(a response) { c <- a }

func newCall(kind callKind, s *Session, frame *holdfastv1.ClientFrame) *call {
	return &call{kind: kind, sess: s, frame: frame}
}

// An answer is final: an error, or what the server sent.
type response struct {
	err       *driver.Error
	frame     *holdfastv1.ServerFrame       // nil for a keepalive
	keepalive *holdfastv1.KeepAliveResponse // of a keepalive
	stream    *Stream                       // that brought it
}

// settle gives c its final answer. It requires Mux.mu.
func (c *call) settle(a response) {
	if c.settled {
		return
	}
	c.end()
	c.late = nil
	for _, to := range c.callers {
		to.deliver(a)
	}
	c.callers = nil
}

// settleLate hands on the answer to a call that is settled. It requires Mux.mu.
func (c *call) settleLate(a response) {
	if c.late != nil {
		a.stream.callbacks = append(a.stream.callbacks, c.late(a))
		c.late = nil
	}
}

// drop takes one caller out. It requires Mux.mu.
func (c *call) drop(who caller) {
	c.callers = slices.DeleteFunc(c.callers, func(o caller) bool { return o == who })
	if len(c.callers) == 0 {
		c.end()
	}
}

func (c *call) end() {
	c.settled = true
	if c.sess != nil {
		delete(c.sess.calls, c)
	}
	if c.id.N > 0 {
		delete(c.sess.acquires, c.id)
	}
}

// size returns an upper bound on the encoded size of the call's frame.
func (c *call) size() int {
	const numbers = 120
	if m := c.frame.GetAcquire(); m != nil || c.frame.GetRelease() != nil {
		return numbers + len(m.GetLock()) + len(m.GetValue())
	}
	return proto.Size(c.frame)
}

func (m *Mux) settleClosed(c *call) {
	delete(m.mu.opens, c)
	c.settle(response{err: &driver.Error{Kind: driver.Unavailable, Outcome: outcomeOf(c), Err: ErrClosed}})
}

// outcomeOf says what may have become of a call without an answer. Mux.mu is
// held.
func outcomeOf(c *call) driver.Outcome {
	if c.sent == 0 {
		return driver.No
	}
	return driver.Unknown
}

// do starts c, or joins the same request if it is under way, and waits for the
// final answer, or until ctx ends.
func (m *Mux) do(ctx context.Context, c *call) response {
	if err := ctx.Err(); err != nil {
		return response{err: &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Err: err}}
	}
	me := make(blockedCaller, 1)
	m.mu.Lock()
	c, err := m.start(c, me)
	m.mu.Unlock()
	if err != nil {
		return response{err: err}
	}
	select {
	case a := <-me:
		return a
	case <-ctx.Done():
	}
	cause := ctx.Err()
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(me) > 0 {
		return <-me
	}
	return m.giveUp(c, me, cause)
}

// start registers c for a caller and hands it to the current stream, if there
// is one. It returns the call that the caller waits for. It requires Mux.mu.
func (m *Mux) start(c *call, me caller) (*call, *driver.Error) {
	if m.mu.closed {
		return nil, &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Err: ErrClosed}
	}
	if c.sess != nil && c.sess.lostErr != nil {
		return nil, c.sess.lostErr
	}
	if c.kind == callKeepalive && c.sess.ending {
		return nil, endedByOwner()
	}
	if c.id.N > 0 {
		if same := c.sess.acquires[c.id]; same != nil {
			same.callers = append(same.callers, me)
			return same, nil
		}
		c.sess.acquires[c.id] = c
	}
	m.mu.seq++
	c.seq = m.mu.seq
	c.callers = append(c.callers, me)
	if c.sess == nil {
		m.mu.opens[c] = struct{}{}
	} else {
		c.sess.calls[c] = struct{}{}
		c.sess.register()
	}
	if m.mu.current != nil {
		m.mu.current.offer(c)
	}
	return c, nil
}

// giveUp ends one caller's wait for c, with the error of its context. It requires Mux.mu.
func (m *Mux) giveUp(c *call, me caller, cause error) response {
	c.drop(me)
	if c.settled {
		delete(m.mu.opens, c)
	}
	e := &driver.Error{Kind: driver.Unavailable, Outcome: outcomeOf(c)}
	switch {
	case m.mu.current == nil || m.leaderless():
		e.Err = m.unreachable(cause)
	default:
		e.Err = fmt.Errorf("no answer yet: %w", cause)
	}
	return response{err: e}
}

// inOrder returns the calls in the order in which they were started.
func inOrder(calls map[*call]struct{}) []*call {
	return slices.SortedFunc(maps.Keys(calls), func(a, b *call) int { return cmp.Compare(a.seq, b.seq) })
}
