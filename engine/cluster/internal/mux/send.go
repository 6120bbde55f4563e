package mux

import (
	"cmp"
	"runtime"
	"slices"
	"time"

	"holdfast/wire/holdfastv1"
)

const (
	// The limits of one message, far below the server's.
	maxBatchBytes  = 1 << 20
	maxBatchFrames = 8192
	// maxKeepalives is the most sessions that one frame renews.
	maxKeepalives = 10_000
	// keepaliveLinger is how long a keepalive waits for others to share its batch. The
	// wait cannot overstate a lease, which counts from before the call.
	keepaliveLinger = 5 * time.Millisecond
)

// write sends what is queued until the stream is left. A lone frame is sent at once;
// what arrives while one message is written goes in the next.
func (st *Stream) write() {
	// The request's headers go first, so that the server can refuse with a reason.
	if st.bidi.Send(nil) != nil {
		return // the reader gets the error
	}
	for <-st.wake; st.ctx.Err() == nil; <-st.wake {
		st.gather()
		if req := st.take(); req != nil && st.send(req) != nil {
			return
		}
	}
}

// gather yields to the callers that were just answered, for as long as they keep
// making calls, so that these share a message. A lone caller never waits.
func (st *Stream) gather() {
	const maxYields = 8
	for before, i := 0, 0; i < maxYields; i++ {
		st.mux.mu.Lock()
		queued, expected, keepalive := len(st.queue), st.expected, st.flush
		st.mux.mu.Unlock()
		if queued >= expected || queued == before || keepalive {
			return
		}
		before = queued
		runtime.Gosched()
	}
}

// signal wakes the writer.
func (st *Stream) signal() {
	select {
	case st.wake <- struct{}{}:
	default:
	}
}

// offer queues c, or first the attachment of its session. It requires Mux.mu.
func (st *Stream) offer(c *call) {
	switch {
	case c.kind == callOpen:
		st.push(c)
	case c.sess.attached != st:
		st.attach(c.sess) // c is offered again after the response
	case c.kind == callKeepalive:
		st.keepAlive(c.sess)
	default:
		st.push(c)
	}
}

func (st *Stream) push(c *call) {
	st.queue = append(st.queue, c)
	st.signal()
}

// attach asks the service, once, to accept this stream's requests for s. It requires
// Mux.mu.
func (st *Stream) attach(s *Session) {
	if s.attached == st || s.attaching == st {
		return
	}
	s.attaching = st
	s.attachments++
	c := s.newCall(callAttach)
	c.frame.Body = &holdfastv1.ClientFrame_Attach{Attach: &holdfastv1.AttachRequest{
		Session: s.Ref(), Instance: st.mux.instance[:], Number: s.attachments,
	}}
	st.push(c)
}

// resume continues s after its attachment succeeded. A keepalive goes first, because a
// new leader may not have heard from the session; its owner sends that if it has asked
// to. Then every unsettled call is resent. It requires Mux.mu.
func (st *Stream) resume(s *Session) {
	s.attached = st
	switch {
	case s.ending:
	case s.onAttach != nil:
		st.callbacks = append(st.callbacks, s.onAttach)
	default:
		st.flush = true
		st.keepAlive(s)
	}
	for _, c := range inOrder(s.calls) {
		st.offer(c)
	}
}

// keepAlive adds s to the next keepalive batch, which is sent when every session is in
// it, when something else is sent, or after a short wait. It requires Mux.mu.
func (st *Stream) keepAlive(s *Session) {
	if s.dueOn != st {
		s.dueOn = st
		st.due = append(st.due, s)
	}
	sessions := len(st.mux.mu.sessions)
	if st.flush || len(st.due) >= sessions || len(st.queue) > 0 {
		st.flush = true
		st.signal()
		return
	}
	wait := keepaliveLinger
	if sessions >= 100 && st.mux.mu.minTTL >= 10*time.Second {
		wait *= 5 // each batch costs the cluster a round of heartbeats
	}
	if st.linger == nil {
		st.linger = time.AfterFunc(wait, st.flushKeepalives)
	} else if len(st.due) == 1 {
		st.linger.Reset(wait)
	}
}

func (st *Stream) flushKeepalives() {
	st.mux.mu.Lock()
	st.flush = true
	st.mux.mu.Unlock()
	st.signal()
}

// take builds the next message from what is queued. It returns nil if there is nothing.
func (st *Stream) take() *holdfastv1.SessionRequest {
	st.mux.mu.Lock()
	defer st.mux.mu.Unlock()
	if st.mux.mu.current != st {
		return nil // what is queued goes out on the next stream
	}
	req := &st.batch
	req.Frames = req.Frames[:0]
	if st.flush || len(st.queue) > 0 {
		st.takeKeepalives()
	}
	taken, size := 0, 0
	for _, c := range st.queue {
		if len(req.Frames) >= maxBatchFrames || size > maxBatchBytes {
			break
		}
		taken++
		if c.settled {
			continue
		}
		c.sent++
		if c.id.N > 0 {
			c.sess.highestSent[c.id.Lane] = max(c.sess.highestSent[c.id.Lane], c.id.N)
		}
		st.addFrame(&pending{call: c}, &c.frame)
		size += c.size()
		if c.kind != callOpen && c.kind != callAttach && c.kind != callProbe {
			st.upgrade.countCall()
		}
	}
	st.queue = slices.Delete(st.queue, 0, taken)
	st.expected = max(min(st.expected, maxBatchFrames)-taken, 0) / 2
	if len(st.queue) > 0 {
		st.signal()
	}
	if len(req.Frames) == 0 {
		return nil
	}
	return req
}

// takeKeepalives puts the keepalives that are due first in the message. It requires
// Mux.mu.
func (st *Stream) takeKeepalives() {
	st.flush = false
	due := st.due
	st.due = nil
	slices.SortFunc(due, func(a, b *Session) int { return cmp.Compare(a.id, b.id) })
	for chunk := range slices.Chunk(due, maxKeepalives) {
		p := &pending{keepalives: make(map[uint64][]*call, len(chunk))}
		ids := make([]uint64, 0, len(chunk))
		for _, s := range chunk {
			s.dueOn = nil
			if s.attached != st || s.lostErr != nil || s.ending {
				continue
			}
			p.keepalives[s.id] = nil
			for c := range s.calls {
				if c.kind == callKeepalive {
					c.sent++
					p.keepalives[s.id] = append(p.keepalives[s.id], c)
				}
			}
			ids = append(ids, s.id)
		}
		if len(ids) > 0 {
			st.addFrame(p, &holdfastv1.ClientFrame{Body: keepalivesBody(ids)})
		}
	}
}

func keepalivesBody(sessions []uint64) *holdfastv1.ClientFrame_KeepAlives {
	return &holdfastv1.ClientFrame_KeepAlives{KeepAlives: &holdfastv1.KeepAlivesRequest{SessionIds: sessions}}
}

// addFrame adds a body to the message under a new frame ID, and notes what waits for its
// response. It requires Mux.mu.
func (st *Stream) addFrame(p *pending, body *holdfastv1.ClientFrame) {
	st.lastID++
	st.sent[st.lastID] = p
	st.expectResponse()
	n := len(st.batch.Frames)
	frames := slices.Grow(st.batch.Frames, 1)[:n+1]
	if frames[n] == nil {
		frames[n] = new(holdfastv1.ClientFrame)
	}
	st.batch.Frames, frames[n].Id, frames[n].Body = frames, st.lastID, body.GetBody()
}
