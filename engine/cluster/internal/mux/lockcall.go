package mux

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"holdfast/driver"
	"holdfast/internal/client/asyncdriver"
	"holdfast/wire"
	"holdfast/wire/holdfastv1"
)

// lockCall is one caller's acquire or release. It needs no goroutine: the stream's
// reader delivers its result.
type lockCall struct {
	own      call
	frame    holdfastv1.ClientFrame
	self     [1]caller // backs own.callers
	receiver asyncdriver.Receiver

	// Guarded by Mux.mu.
	awaited *call        // own, or the same request started earlier; nil once finished
	grant   driver.Grant // the result of an acquire, or the subject of a release
	err     error
}

// StartAcquire implements [asyncdriver.Session]. The place in the queue outlives the
// stream, because the same request is sent on each new one.
func (s *Session) StartAcquire(req driver.AcquireRequest, r asyncdriver.Receiver) asyncdriver.Call {
	c, err := s.newAcquire(req)
	return c.start(r, err)
}

// StartRelease implements [asyncdriver.Session].
func (s *Session) StartRelease(req driver.ReleaseRequest, r asyncdriver.Receiver) asyncdriver.Call {
	c, err := s.newRelease(req)
	return c.start(r, err)
}

// Acquire implements [driver.Session].
func (s *Session) Acquire(ctx context.Context, req driver.AcquireRequest) (driver.Grant, error) {
	c, err := s.newAcquire(req)
	c.wait(ctx, err)
	return c.grant, c.err
}

// Release implements [driver.Session].
func (s *Session) Release(ctx context.Context, req driver.ReleaseRequest) error {
	c, err := s.newRelease(req)
	c.wait(ctx, err)
	return c.err
}

// newAcquire returns a call, and the error that it must fail with if it is invalid.
func (s *Session) newAcquire(req driver.AcquireRequest) (*lockCall, *driver.Error) {
	var m struct { // one allocation
		body    holdfastv1.ClientFrame_Acquire
		request holdfastv1.AcquireRequest
		id      holdfastv1.RequestID
	}
	m.id.Lane, m.id.N = req.ID.Lane, req.ID.N
	m.request.Session, m.request.Request, m.request.Lock, m.request.WaitForever = s.streamRef, &m.id, req.Lock, !req.Try
	c := &lockCall{own: call{sess: s, id: req.ID, queued: req.Queued}}
	c.frame.Body, m.body.Acquire = &m.body, &m.request
	switch x := req.Extension.(type) {
	case nil:
	case Extension:
		x.Apply(&m.request)
	default:
		return c, &driver.Error{
			Kind: driver.Invalid, Outcome: driver.No,
			Msg: fmt.Sprintf("options of engine %q were given to engine %q: use this client's own Acquire", x.Engine(), EngineName),
		}
	}
	return c, nil
}

// newRelease is like newAcquire.
func (s *Session) newRelease(req driver.ReleaseRequest) (*lockCall, *driver.Error) {
	c := &lockCall{own: call{sess: s}, grant: driver.Grant{ID: req.Grant}}
	number, ok := wire.ParseID(req.Grant)
	if !ok {
		return c, &driver.Error{
			Kind: driver.Invalid, Outcome: driver.No,
			Msg: fmt.Sprintf("grant %q: want the positive number returned by Acquire", req.Grant),
		}
	}
	c.frame.Body = &holdfastv1.ClientFrame_Release{Release: &holdfastv1.ReleaseRequest{Session: s.streamRef, Grant: number, Failed: req.Failed}}
	return c, nil
}

// start sends the call, or fails it with err if that is not nil.
func (c *lockCall) start(r asyncdriver.Receiver, err *driver.Error) *lockCall {
	c.receiver, c.own.kind, c.own.frame, c.own.callers = r, callSession, &c.frame, c.self[:0]
	m := c.own.sess.mux
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		c.awaited, err = m.start(&c.own, c)
	}
	if err != nil {
		c.deliver(response{err: err})
	}
	return c
}

// wait is start for a caller that blocks until the call has finished.
func (c *lockCall) wait(ctx context.Context, err *driver.Error) {
	if err == nil && ctx.Err() != nil {
		err = &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Err: ctx.Err()}
	}
	done := make(doneSignal)
	c.start(done, err)
	select {
	case <-done:
	case <-ctx.Done():
		c.Abort(ctx.Err())
	}
}

type doneSignal chan struct{}

// Done implements [asyncdriver.Receiver].
func (d doneSignal) Done(driver.Grant, error) { close(d) }

// Abort implements [asyncdriver.Call].
func (c *lockCall) Abort(err error) {
	m := c.own.sess.mux
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.awaited == nil {
		return
	}
	if r, ok := c.receiver.(asyncdriver.LateReceiver); ok && errors.Is(err, context.DeadlineExceeded) {
		c.awaited.late = func(a response) func() {
			g, err := c.result(a)
			return func() { r.Late(g, driver.Pulse{}, err) }
		}
	}
	c.deliver(m.giveUp(c.awaited, c, err))
}

// result interprets an answer, and notes what the session holds. It requires Mux.mu.
func (c *lockCall) result(a response) (g driver.Grant, err error) {
	s := c.own.sess
	if m := c.frame.GetAcquire(); m != nil {
		if g, err = c.acquired(m.Lock, a); err == nil {
			s.held[g.ID] = g.Token
		}
		return g, err
	}
	if err = unlessLost(a.err); err == nil {
		delete(s.held, c.grant.ID)
	}
	return c.grant, err
}

// deliver records the result. The receiver is notified once Mux.mu is free.
func (c *lockCall) deliver(a response) {
	c.awaited = nil
	c.grant, c.err = c.result(a)
	c.own.sess.forgetIfDone()
	if a.stream != nil {
		a.stream.finished = append(a.stream.finished, c)
	} else {
		go c.notify()
	}
}

func (c *lockCall) notify() { c.receiver.Done(c.grant, c.err) }

// acquired interprets the answer to an acquire. It requires Mux.mu.
func (c *lockCall) acquired(lock string, a response) (driver.Grant, error) {
	if a.err != nil {
		e, id := *a.err, c.own.id
		e.Lock = cmp.Or(e.Lock, lock)
		if e.Kind == driver.Unavailable && c.own.sess.highestSent[id.Lane] >= id.N {
			e.Outcome = driver.Unknown // an earlier call may have delivered the request
		}
		return driver.Grant{}, &e
	}
	res := a.frame.GetAcquire()
	if res.GetEnded() {
		return driver.Grant{}, &driver.Error{
			Kind: driver.NotHeld, Outcome: driver.No, Lock: lock,
			Msg: fmt.Sprintf("grant %d was revoked or released before the response arrived; acquire again", res.GetGrant().GetNumber()),
		}
	}
	g, err := wire.FromGrant(res.GetGrant())
	if err == nil && g.Token.Lock != lock {
		err = fmt.Errorf("asked for lock %q, got token %s", lock, g.Token)
	}
	if err != nil {
		return driver.Grant{}, &driver.Error{Kind: driver.Internal, Lock: lock, Msg: "invalid grant from the service: " + err.Error(), Err: err}
	}
	g.Token.Lock = lock // so that the token's text is not retained
	return g, nil
}
