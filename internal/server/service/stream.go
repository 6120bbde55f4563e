package service

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/server/node"
	"holdfast/internal/state/core"
	"holdfast/internal/state/nodeloop"
	"holdfast/internal/state/policy"
)

// MaxUnanswered is the number of requests that one stream may have at the node,
// beside two keepalives per session. Beyond it the stream's methods block, so a
// fast client fills its own connection instead of the node's inbox.
const MaxUnanswered = 20_000

var errStreamEnded = Refuse(driver.Unavailable, "the stream has ended: connect again")

// Stream carries the requests of any number of sessions, all under the identity of
// the call that opened it. Closing it ends no session.
//
// One goroutine makes the requests, and then calls Flush. A request that returns nil
// is answered once, possibly on the node loop: through its done function, which must not
// block, or else through the stream's [Responder].
type Stream struct {
	// ForwardTo is the leader to which the adapter must forward the stream instead
	// of making requests; nil if this member serves it.
	ForwardTo *NotLeaderError

	call      *Call
	ctx       context.Context
	cancel    context.CancelCauseFunc
	responder Responder

	batch      []nodeloop.Request // until Flush
	refused    []refusedFrame     // likewise
	unanswered atomic.Int64
	answered   chan struct{}

	// Guarded by attachments.mu.
	sessions  map[core.SessionID]struct{}
	ended     []core.SessionID
	onMembers func([]string) // see FollowMembers
	members   []string       // as last sent
}

// OpenStream starts a stream, which the adapter must close. A follower redirects
// the client, unless unreached is the leader's address, which the client has
// already tried (C5).
func (c *Call) OpenStream(unreached string, r Responder) (*Stream, error) {
	a := &c.s.attachments
	a.mu.Lock()
	defer a.mu.Unlock()
	leader := c.s.node.Redirect()
	if leader != nil && (c.local || unreached != leader.Addr) {
		return nil, leader
	}
	if leader != nil && c.s.node.Policy().Policy == nil {
		// The leader may have other settings, with which it would serve such a caller.
		if reason := c.s.cfg.Auth.NeedsPolicy(c.caller); reason != "" {
			return nil, Deny(driver.LacksRight, "permission denied: %s", reason)
		}
	}
	if leader == nil && c.s.handingOver() {
		return nil, errStopping
	}
	st := &Stream{ForwardTo: leader, call: c, responder: r, answered: make(chan struct{}, 1), sessions: map[core.SessionID]struct{}{}}
	st.ctx, st.cancel = context.WithCancelCause(context.Background())
	stop := context.AfterFunc(c.s.stopping, func() { st.Close(unknownEffect(errStopping)) })
	context.AfterFunc(st.ctx, func() { stop(); a.streamEnded(st) })
	a.streams[st] = struct{}{}
	if leader != nil {
		c.s.metrics.forwarded.Inc()
	}
	return st, nil
}

// Context ends when the stream is closed. Its cause is the reason.
func (st *Stream) Context() context.Context { return st.ctx }

// Close ends the stream, from any goroutine. The first reason counts.
func (st *Stream) Close(reason error) { st.cancel(reason) }

// Flush submits the requests made so far together, so that they can share a log entry.
func (st *Stream) Flush() { st.flush((*node.Node).SubmitBatch) }

// Lone reports whether Flush would submit a single command, and no other request is unanswered.
func (st *Stream) Lone() bool {
	return len(st.batch) == 1 && st.batch[0].Command != nil && len(st.refused) == 0 && st.unanswered.Load() == 1
}

// FlushInline is Flush, but passes a lone request to [node.Node.SubmitInline], whose rules apply.
func (st *Stream) FlushInline(newReader func()) (replaced bool) {
	if !st.Lone() {
		st.Flush()
		return false
	}
	// A new reader may start on the batch before the call returns.
	request := st.batch[0]
	clear(st.batch)
	st.batch = st.batch[:0]
	return st.call.s.node.SubmitInline(request, newReader)
}

func (st *Stream) flush(submit func(*node.Node, []nodeloop.Request)) {
	if len(st.refused) > 0 {
		st.flushRefused()
	}
	if len(st.batch) > 0 {
		submit(st.call.s.node, st.batch)
		clear(st.batch)
		st.batch = st.batch[:0]
	}
}

func (st *Stream) submit(cmd core.Command, sink func(nodeloop.Answer)) {
	st.add(nodeloop.Request{Command: cmd, OnAnswer: sink})
}

func (st *Stream) add(r nodeloop.Request) {
	const maxBatch = 512
	switch st.batch = append(st.batch, r); {
	case len(st.batch) < maxBatch:
	case r.OnPulse != nil:
		st.flush((*node.Node).SubmitPaced)
	default:
		st.Flush()
	}
}

// AfterAnswers calls fn, which must not block, once the answers that are ready have
// been delivered. The adapter can then send them in one message; see [node.Node.AfterAnswers].
func (st *Stream) AfterAnswers(fn func(mayWrite bool)) { st.call.s.node.AfterAnswers(fn) }

// enter waits until the stream may submit another request.
func (st *Stream) enter() error {
	for st.ctx.Err() == nil {
		if n := int(st.unanswered.Load()); n < MaxUnanswered || n < MaxUnanswered+2*st.call.s.attachments.countOn(st) {
			st.unanswered.Add(1)
			return nil
		}
		st.Flush()
		select {
		case <-st.answered:
		case <-st.ctx.Done():
		}
	}
	return errStreamEnded
}

// enterFor is enter for a request of a session, which must be attached to st.
func (st *Stream) enterFor(id core.SessionID, invalid error) error {
	if err := cmp.Or(invalid, st.call.s.attachments.check(st, id)); err != nil {
		return err
	}
	return st.enter()
}

func (st *Stream) leave() {
	if st.unanswered.Add(-1) < MaxUnanswered-1 {
		return // enter is not waiting, or an earlier answer has woken it
	}
	select {
	case st.answered <- struct{}{}:
	default:
	}
}

// Open opens a session and attaches it.
func (st *Stream) Open(r OpenRequest, done func(Opened, error)) error {
	cmd, err := r.Command()
	if err = cmp.Or(err, checkInstance(r.Instance)); err == nil {
		err = st.enter()
	}
	if err != nil {
		return err
	}
	a := st.call.access()
	open, sink := st.call.open(cmd, a, func(o Opened, err error) {
		if st.leave(); err == nil {
			_ = st.attach(o.ID, cmd.Instance, 0) // a late copy of an open yields to any attach
		}
		done(o, err)
	})
	st.admit(a, toOpenSession(a.Identity), open, sink)
	return nil
}

// AttachRequest attaches an existing session to a stream.
type AttachRequest struct {
	Session  core.SessionID
	Secret   Secret
	Instance []byte
	Number   uint64 // rises with each attach by one client process
	Done     func(ttl time.Duration, err error)
}

// Attach completes the requests in order. They share their lookups, because a
// client attaches all its sessions at once after a leader change.
func (st *Stream) Attach(requests []AttachRequest) {
	claims := make([]*claim, len(requests))
	for i, r := range requests {
		claims[i] = newClaim(r.Session, r.Secret)
	}
	st.call.checkClaims(st.ctx, true, claims)
	for i, r := range requests {
		if st.ctx.Err() != nil {
			return
		}
		err := cmp.Or(checkInstance(r.Instance), require(r.Number > 0, "number is 0: want 1, then one higher for each attach of this client process"), claims[i].err, claims[i].lapsed)
		if err == nil {
			err = st.attach(r.Session, [16]byte(r.Instance), r.Number)
		}
		r.Done(claims[i].ttl, err)
	}
}

// attach attaches a session, and closes the stream of another process that had it.
func (st *Stream) attach(id core.SessionID, instance [16]byte, number uint64) error {
	s := st.call.s
	old, err := s.attachments.attach(id, attachment{st, instance, number})
	if old != nil {
		const reason = "another client process attached to the session with its secret"
		s.metrics.takeovers.Inc()
		s.log.Warn("a session's secret is used by two client processes; the older stream is closed",
			"session", uint64(id), "old_peer", old.call.caller.Addr, "new_peer", st.call.caller.Addr)
		old.responder.Detached(id, reason)
		old.Close(unknownEffect(Refuse(driver.Denied, "%s (session %d); connect again for the other sessions of this stream", reason, id)))
	}
	return err
}

// KeepAlive renews an attached session.
func (st *Stream) KeepAlive(id uint64, session core.SessionID) error {
	err := st.enterFor(session, nil)
	if err == nil {
		p := st.newPending(id, nil)
		p.session = session
		st.add(nodeloop.Request{Session: session, OnPulse: p.onPulse})
	}
	return err
}

// Probe returns an error unless this member leads or relays. A deposed leader that hears of no
// successor keeps its streams, so their waiting clients must ask.
func (st *Stream) Probe() error {
	if s := st.call.s.node.Status(); s.LeaderID != s.NodeID && !st.relayed() {
		return cmp.Or(st.call.s.node.Redirect(), &NotLeaderError{Term: s.Term})
	}
	return nil
}

// Acquire asks for a lock. The wait has no time limit here: the client cancels it.
func (st *Stream) Acquire(id uint64, r AcquireRequest) error {
	cmd, err := st.call.s.acquireCommand(r)
	if err := st.enterFor(cmd.Session, cmp.Or(err, checkSessionID(cmd.Session))); err != nil {
		return err
	}
	caller, p := st.call.access(), st.newPending(id, cmd)
	st.admit(caller, lacksOnLock(caller.Identity, policy.Lock, cmd.Lock), p.cmd, p.onAnswer)
	return nil
}

// ConfirmRun is [Call.ConfirmRun] for an attached session. It needs no read, because the
// command names the session, and so the state machine decides who holds the grant.
func (st *Stream) ConfirmRun(id uint64, session core.SessionID, token string) error {
	t, err := fence.ParseToken(token)
	if err != nil {
		return Invalid("token: %v", err)
	}
	if err := st.enterFor(session, cmp.Or(checkSessionID(session), st.call.s.checkRunToken(session, t))); err != nil {
		return err
	}
	p := st.newPending(id, core.ConfirmRun{Lock: t.Lock, Grant: t.Number, Session: session})
	st.submitExempt(p.cmd, p.onAnswer)
	return nil
}

// Free is [Call.Free] for an attached session. Ending a session twice succeeds.
func (st *Stream) Free(id uint64, cmd core.Command) error {
	session, err := checkFree(cmd)
	if err = st.enterFor(session, cmp.Or(err, checkSessionID(session))); err == nil {
		st.submitExempt(cmd, st.newPending(id, cmd).onAnswer)
	} else if _, end := cmd.(core.End); end && Classify(err).Kind == driver.SessionLost {
		st.responder.Freed(id, cmd, false, nil)
		return nil
	}
	return err
}
