package service

import (
	"sync"

	"holdfast/internal/state/core"
	"holdfast/internal/state/nodeloop"
)

// Responder receives the responses of a [Stream], each with the ID that the adapter gave
// the request. Its methods may be called on the node loop, and must not block.
type Responder interface {
	// Queued reports that an acquire must wait. Acquired follows.
	Queued(id uint64, place int)
	Acquired(id uint64, g Grant, err error)
	Confirmed(id uint64, err error)
	// Freed answers [Stream.Free], with the results of [Call.Free].
	Freed(id uint64, cmd core.Command, revoked bool, err error)
	Renewed(id uint64, session core.SessionID, l Lease, err error)
	// Detached reports that another process has taken a session over.
	Detached(session core.SessionID, reason string)
}

// pending is the record of a stream's request that is at the node.
//
// Records are reused. Only the node's final answer frees one, never the end of its stream
// or a cancellation, so no answer can arrive after the record has gone to another request.
type pending struct {
	stream  *Stream
	id      uint64
	cmd     core.Command   // nil for a keepalive
	session core.SessionID // of a keepalive
	waiting bool           // in a lock's queue, where it does not count as unanswered

	// The methods answered and renewed, which are bound once to save an allocation.
	onAnswer func(nodeloop.Answer)
	onPulse  func(nodeloop.Pulse)
}

var pendingPool sync.Pool

func (st *Stream) newPending(id uint64, cmd core.Command) *pending {
	p, ok := pendingPool.Get().(*pending)
	if !ok {
		p = new(pending)
		p.onAnswer, p.onPulse = p.answered, p.renewed
	}
	p.stream, p.id, p.cmd, p.waiting = st, id, cmd, false
	return p
}

func (p *pending) free() {
	p.stream, p.cmd = nil, nil
	pendingPool.Put(p)
}

func (p *pending) answered(a nodeloop.Answer) {
	st := p.stream
	if !p.waiting {
		st.leave()
	}
	if p.waiting = !a.Final(); p.waiting {
		st.responder.Queued(p.id, a.Result.Place)
		return
	}
	switch cmd := p.cmd.(type) {
	case core.Acquire:
		g, err := st.call.s.grant(a, cmd)
		g.ConfirmOnStream = g.Unconfirmed && st.call.s.node.Status().Version >= core.RenewalVersion
		st.responder.Acquired(p.id, g, err)
	case core.ConfirmRun:
		st.responder.Confirmed(p.id, st.call.s.resultError(a.Result, a.Err))
	default:
		st.responder.Freed(p.id, p.cmd, a.Result.Ended, st.call.freed(p.cmd, st.call.s.resultError(a.Result, a.Err)))
	}
	p.free()
}

func (p *pending) renewed(l Lease) {
	st := p.stream
	st.leave()
	if !st.relay(p.id, p.session, l.Err) {
		l.Err = st.call.s.renewalError(p.session, l.Err)
		st.responder.Renewed(p.id, p.session, l, l.Err)
	}
	p.free()
}
