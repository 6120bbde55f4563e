package cluster

import (
	"context"
	"time"

	"holdfast/driver"
	"holdfast/fence"
	"holdfast/internal/client/asyncdriver"
	"holdfast/wire"
	"holdfast/wire/holdfastv1"
)

// session implements [driver.Session]. The service knows it by its ID and
// secret; streams come and go below it.
type session struct {
	link      *link
	id        uint64
	secret    wire.Secret
	ttl       time.Duration
	streamRef *holdfastv1.SessionRef // names the session on a stream that is attached
	gone      chan struct{}          // closed when lost

	// Guarded by link.mu:

	calls     map[*call]struct{}         // unsettled
	acquires  map[driver.RequestID]*call // those of them that are acquires
	lost      *driver.Error              // set once: the session ended, or was taken over
	quit      bool                       // its owner ended it, or gave up ending it
	on        *stream                    // that is attached
	attaching *stream                    // that has sent an attach
	attaches  uint64                     // number of the last attach
	dueOn     *stream                    // that has it in its next beat
	// asked is, by lane, the highest request number that a stream was given.
	// Below it nothing can be said to be unseen by the service.
	asked map[uint32]uint64
	// held are the tokens of its grants, by the grants' IDs.
	held map[string]fence.Token
	// prompt asks its owner for a keepalive; nil if that wants none.
	prompt func()
}

// ref is for calls that do not travel on the stream.
func (s *session) ref() *holdfastv1.SessionRef {
	return &holdfastv1.SessionRef{Id: s.id, Secret: s.secret.String()}
}

func attachFrame(s *session) *holdfastv1.ClientFrame {
	return &holdfastv1.ClientFrame{Body: &holdfastv1.ClientFrame_Attach{Attach: &holdfastv1.AttachRequest{
		Session: s.ref(), Instance: s.link.instance[:], Number: s.attaches,
	}}}
}

func endFrame(id uint64) *holdfastv1.ClientFrame {
	return &holdfastv1.ClientFrame{Body: &holdfastv1.ClientFrame_End{End: &holdfastv1.EndSessionRequest{
		Session: &holdfastv1.SessionRef{Id: id},
	}}}
}

// do makes one call of the session.
func (s *session) do(ctx context.Context, kind callKind, frame *holdfastv1.ClientFrame) answer {
	c := newCall(kind, s, frame)
	if r := asyncdriver.LateOf(ctx); r != nil {
		c.late = func(a answer) func() {
			if a.err != nil {
				return func() { r.Late(driver.Grant{}, driver.Pulse{}, a.err) }
			}
			return func() { r.Late(driver.Grant{}, wire.FromKeepAlive(a.pulse), nil) }
		}
	}
	a := s.link.do(ctx, c)
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	s.forgetIfDone()
	return a
}

// forgetIfDone stops attaching streams to a session that its owner has ended, once
// all its calls are settled. link.mu is held.
func (s *session) forgetIfDone() {
	if s.quit && len(s.calls) == 0 {
		delete(s.link.mu.sessions, s.id)
	}
}

// Keepalive implements driver.Session. Its frame is shared with every session
// of the client that is due at the same moment.
func (s *session) Keepalive(ctx context.Context) (driver.Pulse, error) {
	a := s.do(ctx, callKeepalive, nil)
	if a.err != nil {
		return driver.Pulse{}, a.err
	}
	return wire.FromKeepAlive(a.pulse), nil
}

// OnNewLeader implements [driver.Prompter]. Each stream that is attached to the
// session may lead to a leader that has not heard of it (B6). f is called by
// the goroutine that reads the stream.
func (s *session) OnNewLeader(f func()) {
	s.link.mu.Lock()
	s.prompt = f
	s.link.mu.Unlock()
}

// Cancel implements driver.Session (C2).
func (s *session) Cancel(ctx context.Context, id driver.RequestID) error {
	a := s.do(ctx, callSession, &holdfastv1.ClientFrame{Body: &holdfastv1.ClientFrame_Cancel{
		Cancel: &holdfastv1.CancelRequest{Session: s.streamRef, Request: requestID(id)},
	}})
	return settledByEnd(a.err)
}

// End implements driver.Session. Whatever its outcome, the session is not kept
// alive any more (C20 of the casebook).
func (s *session) End(ctx context.Context) error {
	s.link.mu.Lock()
	s.quit = true
	s.link.mu.Unlock()
	a := s.do(ctx, callSession, endFrame(s.id))
	if err := settledByEnd(a.err); err != nil {
		return err
	}
	s.link.mu.Lock()
	s.link.lose(s, endedByOwner())
	s.link.mu.Unlock()
	return nil
}

func endedByOwner() *driver.Error {
	return &driver.Error{Kind: driver.SessionLost, Outcome: driver.No, Msg: "the session was ended by its owner"}
}

// settledByEnd takes the end of the session as the success of a call that
// gives something back: it holds nothing and waits for nothing.
func settledByEnd(e *driver.Error) error {
	if e == nil || e.Kind == driver.SessionLost {
		return nil
	}
	return e
}

func requestID(id driver.RequestID) *holdfastv1.RequestID {
	return &holdfastv1.RequestID{Lane: id.Lane, N: id.N}
}
