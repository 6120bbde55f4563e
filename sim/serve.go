package sim

import (
	"errors"
	"slices"
	"strconv"
	"time"

	"holdfast/internal/client/watchdog"
	"holdfast/internal/node/nodeloop"
	"holdfast/internal/planted"
	"holdfast/server/core"
	"holdfast/server/replica"
)

// A message is a call of a client at a server.
type message struct {
	from    *process
	call    callKind
	session core.SessionID
	cmd     core.Command  // nil: a keepalive or a read
	lock    string        // a read
	read    time.Duration // when it was read, in true time
	reached time.Duration // when it came into the socket, in true time
	change  *replica.Change
	keys    keyCall
	audit   *core.Audit // the record of cmd, for the same entry
	relay   bool        // who does not lead is to pass it on, once (C5)
	passed  bool        // a member has passed it on
	// answer is called with the answer when that reaches the caller; at most
	// once for each copy of the message.
	answer func(answer)
}

// A callKind is what a message asks for.
type callKind uint8

const (
	callOpen callKind = iota + 1
	callKeepalive
	callCommand
	callRead
	callMembers
	callTransfer
	callBackup
	callKeys
)

// An answer is what a server says to a message.
type answer struct {
	// retry: no, or unknown, for this attempt only; the same call may be
	// made again. leader is who to ask then, if not 0.
	retry  bool
	leader uint64
	lost   bool // there is no such session
	result core.Result
	// alive is, for a keepalive, what the state said.
	revoked   []watchdog.Revocation
	contended []string
	view      core.LockView // a read
	domain    [16]byte
	burnt     uint64
	version   int            // of a resource
	found     core.SessionID // an open whose secret had opened a session before
	image     *image         // a backup
	why       error          // a change of membership was refused
}

// arrive puts a message into a server's socket. It is read when the server
// runs.
func (s *server) arrive(m message) {
	if !s.up {
		m.broken(s)
		return
	}
	m.reached = s.w.now
	s.socket = append(s.socket, m)
	s.in(between(s.rng, 5*time.Microsecond, 200*time.Microsecond), s.read)
}

// read takes the next message from the socket.
func (s *server) read() {
	if len(s.socket) == 0 {
		return
	}
	m := s.socket[0]
	s.socket, m.read = s.socket[1:], s.w.now
	s.submit(s.request(m))
}

func (s *server) submit(r nodeloop.Request) {
	s.inbox.Put(r)
	s.wake()
}

// Take implements nodeloop.Clients.
func (s *server) Take() []nodeloop.Request {
	taken := s.inbox.Take()
	if s.inbox.Len() > 0 {
		s.wake()
	}
	return taken
}

// Drain implements nodeloop.Clients.
func (s *server) Drain(id uint64) {
	s.w.meet(DrainAfterStall)
	if slices.ContainsFunc(s.socket, func(m message) bool { return m.call == callKeepalive }) {
		s.w.meet(DrainFinds)
	}
	s.in(between(s.rng, 10*time.Microsecond, 3*time.Millisecond), func() {
		for len(s.socket) > 0 {
			s.read()
		}
		s.drained = s.w.now
		s.in(s.slowDrain, func() { s.submit(nodeloop.Request{Drained: id}) })
	})
}

// request translates a message for the loop, as the server's API layer does.
func (s *server) request(m message) nodeloop.Request {
	switch m.call {
	case callKeys:
		return s.keyRequest(m)
	case callKeepalive:
		return s.keepalive(m)
	case callRead, callBackup:
		return nodeloop.Request{Read: &nodeloop.Read{Done: func(r nodeloop.Reading, err error) {
			switch {
			case s.failed(m, err):
			case m.call == callBackup:
				s.backUp(m)
			default:
				v, _ := r.State.Lock(m.lock, 100)
				s.reply(m, answer{view: v})
			}
		}}}
	case callMembers, callTransfer:
		done := func(err error) {
			if !s.failed(m, err) {
				s.reply(m, answer{})
			}
		}
		return nodeloop.Request{Call: &nodeloop.Call{Fail: done, Run: func(l *nodeloop.Loop) {
			if m.call == callMembers {
				l.ChangeMembers(*m.change, done)
			} else {
				l.Transfer(l.Successor(), done)
			}
		}}}
	}
	return s.command(m)
}

func (s *server) command(m message) nodeloop.Request {
	open, isOpen := m.cmd.(core.Open)
	if isOpen { // each copy gets its own session ID
		open.ID = core.SessionID(s.ids.Uint64() | 1)
		m.cmd = open
	}
	return nodeloop.Request{Command: m.cmd, Audit: m.audit, OnAnswer: func(a nodeloop.Answer) {
		switch r := a.Result; {
		case s.failed(m, a.Err) || !a.Final():
		case isOpen && r.Status == core.Done && r.Session != open.ID && !planted.On("B12-found-is-not-heard"):
			m.session = r.Session // a repeated open must renew the session that it finds
			s.submit(s.keepalive(m))
		default:
			lost := r.Status == core.Refused && r.Refusal.Reason == core.SessionLost
			s.reply(m, answer{result: r, domain: a.Domain, burnt: r.Number, lost: lost})
		}
	}}
}

func (s *server) keepalive(m message) nodeloop.Request {
	s.w.obs.KeepaliveRead(m.session)
	s.keepalives = append(s.keepalives, &m)
	return nodeloop.Request{Session: m.session, Arrived: s.time(), OnPulse: func(p nodeloop.Pulse) {
		s.keepalives = slices.DeleteFunc(s.keepalives, func(k *message) bool { return k == &m })
		if s.failed(m, p.Err) {
			return
		}
		var out answer
		if m.call == callOpen {
			out.found = m.session
		}
		for _, r := range p.Revoked {
			cause := watchdog.Revoked
			if r.Cause == core.ByMaxHold {
				cause = watchdog.MaxHold
			}
			out.revoked = append(out.revoked, watchdog.Revocation{Grant: grantID(r.Grant), Cause: cause, By: r.By, Gone: r.Gone})
		}
		for _, n := range p.Contended {
			out.contended = append(out.contended, grantID(n))
		}
		s.w.obs.KeepaliveAnswered(s, m)
		s.reply(m, out)
	}}
}

// failed reports whether a call has failed, and if so answers or forwards it.
func (s *server) failed(m message, err error) bool {
	redirect, notLeader := errors.AsType[*nodeloop.NotLeaderError](err)
	switch {
	case !s.up:
		m.broken(s)
	case err == nil:
		return false
	case errors.Is(err, nodeloop.ErrSessionLost):
		s.reply(m, answer{lost: true})
	case notLeader && m.relay:
		s.forward(m, s.w.serverOf(redirect.Leader))
	case notLeader:
		s.reply(m, answer{retry: true, leader: redirect.Leader})
	default:
		s.reply(m, answer{retry: true, why: err})
	}
	return true
}

// reply sends an answer on its way.
func (s *server) reply(m message, a answer) {
	if m.answer == nil {
		return
	}
	s.w.net.carry(exchangeOf(m)+1, &s.process, m.from, func() { m.answer(a) }, nil)
}

// broken tells the caller, sometimes, that its connection broke.
func (m message) broken(s *server) {
	if m.answer != nil && s.w.net.rng.IntN(3) > 0 {
		s.reply(m, answer{retry: true})
	}
}

// forward gives a client's call to the leader, which alone measures time (C5), and
// its answer to the client.
func (s *server) forward(m message, lead *server) {
	if lead == nil {
		s.reply(m, answer{retry: true})
		return
	}
	s.w.obs.Forwarding(s, m)
	on := m
	on.relay, on.from, on.passed = planted.On("C5-passed-on-again"), &s.process, true
	life := s.life
	on.answer = func(a answer) {
		if s.up && s.life == life {
			s.alive(func() { s.reply(m, a) })()
		}
	}
	s.w.net.carry(exchangeOf(m), &s.process, &lead.process, func() { lead.arrive(on) }, nil)
}

func grantID(n uint64) string { return strconv.FormatUint(n, 10) }
