package mux

import (
	"cmp"
	"context"
	"fmt"

	"holdfast/driver"
	"holdfast/internal/client/asyncdriver"
	"holdfast/wire"
	"holdfast/wire/holdfastv1"
)

// An Extension carries this engine's acquire options through a portable locker.
type Extension interface {
	driver.Extension
	// Apply sets the options in a request.
	Apply(*holdfastv1.AcquireRequest)
}

// StartAcquire implements [asyncdriver.Session]. A place in the queue outlives the
// stream, because each new one sends the request under the same ID.
func (s *Session) StartAcquire(req driver.AcquireRequest, r asyncdriver.Receiver) asyncdriver.Call {
	c, err := s.newAcquire(req)
	c.start(r, err)
	return c
}

// StartRelease implements [asyncdriver.Session].
func (s *Session) StartRelease(req driver.ReleaseRequest, r asyncdriver.Receiver) asyncdriver.Call {
	c, err := s.newRelease(req)
	c.start(r, err)
	return c
}

// Acquire implements [driver.Session].
func (s *Session) Acquire(ctx context.Context, req driver.AcquireRequest) (driver.Grant, error) {
	c, err := s.newAcquire(req)
	out := c.wait(ctx, err)
	return out.grant, out.failure()
}

// Release implements [driver.Session].
func (s *Session) Release(ctx context.Context, req driver.ReleaseRequest) error {
	c, err := s.newRelease(req)
	return c.wait(ctx, err).failure()
}

// newAcquire returns a call, and the error that it must fail with if it is invalid.
func (s *Session) newAcquire(req driver.AcquireRequest) (*call, *driver.Error) {
	var m struct { // one allocation
		body    holdfastv1.ClientFrame_Acquire
		request holdfastv1.AcquireRequest
		id      holdfastv1.RequestID
	}
	m.id.Lane, m.id.N = req.ID.Lane, req.ID.N
	m.request.Session, m.request.Request, m.request.Lock, m.request.WaitForever = s.streamRef, &m.id, req.Lock, !req.Try
	c := s.newCall(callAcquire)
	c.id, c.queued = req.ID, req.Queued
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
func (s *Session) newRelease(req driver.ReleaseRequest) (*call, *driver.Error) {
	c := s.newCall(callRelease)
	c.grantID = req.Grant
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

// acquired interprets the response to an acquire. It requires Mux.mu.
func (c *call) acquired(res response) result {
	lock := c.frame.GetAcquire().GetLock()
	if res.err != nil {
		e := *res.err
		e.Lock = cmp.Or(e.Lock, lock)
		if e.Kind == driver.Unavailable && c.sess.highestSent[c.id.Lane] >= c.id.N {
			e.Outcome = driver.Unknown // an earlier call may have delivered the request
		}
		return result{err: &e}
	}
	m := res.frame.GetAcquire()
	if m.GetEnded() {
		return result{err: &driver.Error{
			Kind: driver.NotHeld, Outcome: driver.No, Lock: lock,
			Msg: fmt.Sprintf("grant %d was revoked or released before the response arrived; acquire again", m.GetGrant().GetNumber()),
		}}
	}
	g, err := wire.FromGrant(m.GetGrant())
	if err == nil && g.Token.Lock != lock {
		err = fmt.Errorf("asked for lock %q, got token %s", lock, g.Token)
	}
	if err != nil {
		return result{err: &driver.Error{Kind: driver.Internal, Lock: lock, Msg: "invalid grant from the service: " + err.Error(), Err: err}}
	}
	g.Token.Lock = lock // so that the token's text is not retained
	c.sess.held[g.ID] = g.Token
	return result{grant: g}
}

// released interprets the response to a release. It requires Mux.mu.
func (c *call) released(res response) result {
	out := result{grant: driver.Grant{ID: c.grantID}}
	if unlessLost(res.err) == nil {
		delete(c.sess.held, c.grantID)
	} else {
		out.err = res.err
	}
	return out
}
