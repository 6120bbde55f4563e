package cluster

import (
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
// are guarded by link.mu.
type call struct {
	kind  callKind
	sess  *session                // nil for an open
	frame *holdfastv1.ClientFrame // the body; the stream adds its own frame ID. nil for a keepalive
	name  driver.RequestID        // of an acquire; N is 0 for all others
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
	// returns what to call once link.mu is free.
	late func(answer) (notify func())
}

// A caller gets the final answer once, with link.mu held.
type caller interface{ deliver(answer) }

// blockedCaller is a caller that waits on a channel of capacity 1.
type blockedCaller chan answer

func (c blockedCaller) deliver(a answer) { c <- a }

func newCall(kind callKind, s *session, frame *holdfastv1.ClientFrame) *call {
	return &call{kind: kind, sess: s, frame: frame}
}

// An answer is final: an error, or what the server sent.
type answer struct {
	err   *driver.Error
	frame *holdfastv1.ServerFrame       // nil for a keepalive
	pulse *holdfastv1.KeepAliveResponse // of a keepalive
	on    *stream                       // that brought it
}

// settle gives c its final answer. link.mu is held.
func (c *call) settle(a answer) {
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

// settleLate hands on the answer to a call that is settled. link.mu is held.
func (c *call) settleLate(a answer) {
	if c.late != nil {
		a.on.prompts = append(a.on.prompts, c.late(a))
		c.late = nil
	}
}

// drop takes one caller out. link.mu is held.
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
	if c.name.N > 0 {
		delete(c.sess.acquires, c.name)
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
