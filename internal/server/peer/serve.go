package peer

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"time"
)

// serve answers one connection that somebody opened to this port.
func (p *Port) serve(c net.Conn) {
	_ = c.SetDeadline(time.Now().Add(p.greeting()))
	if p.cfg.ListenTLS != nil {
		t := tls.Server(c, p.cfg.ListenTLS())
		err := t.HandshakeContext(p.ctx)
		if err == nil {
			err = p.admit(t)
		}
		if err != nil {
			p.refusedTLS(c, err)
			return
		}
		c = t
	}
	in := &input{conn: c}
	r := bufio.NewReaderSize(in, 64<<10)
	for {
		k, body, err := readFrame(r, maxControl)
		if err == nil {
			switch k {
			case kindAsk:
				err = p.tell(c, body)
			case kindHello:
				p.greet(in, r, body)
				return
			default:
				err = fmt.Errorf("%w: it begins with kind %d", ErrFrame, k)
			}
		}
		if err != nil {
			if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) && !errors.Is(err, os.ErrDeadlineExceeded) {
				p.notes.seldom(p.log, slog.LevelWarn, "frame", "a connection to the peer port does not use the peer protocol",
					"from", c.RemoteAddr().String(), "error", err, "advice", "clients must use the client port, and either all members use peer TLS or none")
			}
			return
		}
	}
}

// tell answers a question.
func (p *Port) tell(c net.Conn, body []byte) error {
	var q Question
	if err := decode(body, &q); err != nil {
		return err
	}
	if p.cfg.Answer == nil {
		return fmt.Errorf("%w: this port does not answer discovery requests", ErrFrame)
	}
	a := p.cfg.Answer(q)
	a.Protocol = Protocol
	_ = c.SetDeadline(time.Now().Add(p.greeting()))
	_, err := c.Write(appendFrame(nil, kindTell, encode(a)))
	return err
}

// greet checks who begins a line, and serves it.
func (p *Port) greet(in *input, r *bufio.Reader, body []byte) {
	c := in.conn
	var h Hello
	err := decode(body, &h)
	p.mu.Lock()
	self, events, joined, removed := p.mu.self, p.mu.events, p.mu.joined, p.mu.removed
	name, known := p.mu.names[h.From]
	p.mu.Unlock()
	var why *Refusal
	switch {
	case err != nil:
		why = refuse(ErrProtocol, "%v", err)
	case !joined:
		p.noteCaller(h)
		why = refuse(ErrNoMember, "it is waiting to bootstrap or join a cluster")
	default:
		why = self.check(h, removed)
		if t, ok := c.(*tls.Conn); ok && why == nil && p.cfg.Verify != nil {
			// Of a member it must be the certificate of that very member, and
			// not of whoever it says it is called.
			if err := p.verify(t, cmp.Or(name, h.Name)); err != nil {
				why = refuse(ErrCertificate, "%v", err)
			}
		}
		if why == nil {
			why = cmp.Or(self.checkData(h), p.refusesNow(h, known))
		}
	}
	if why != nil {
		p.reject(c, h, why)
		return
	}
	if _, err := c.Write(appendFrame(nil, kindWelcome, encode(Welcome{Version: self.version(), Supports: self.Supports}))); err != nil {
		return
	}
	p.learn(h.From, h.Supports)
	p.notePresented(h.From, c)
	if h.Probe {
		if _, _, err := readFrame(r, maxControl); err == nil {
			_, _ = c.Write(paddingFrame())
		}
		return
	}
	_ = c.SetDeadline(time.Time{})
	if h.Purpose == relay {
		p.relayed(c, r, h.From)
		return
	}
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	in.heard = func() { p.heard(h.From) }
	in.heard()
	p.running.Go(func() { p.watchInput(ctx, in, h.Progress) })
	if h.Purpose == snapshot {
		p.take(c, r, h, self, events)
		return
	}
	p.replace(lineKey{h.From, h.Purpose}, c)
	if h.Purpose == prompt {
		defer p.greeted(h)()
		p.noteOrigin(h, c)
	}
	p.foundAt(h.From, h.Addr, true)
	if err := p.receive(c, r, h, self, events); p.ctx.Err() == nil {
		p.log.Debug("peer connection closed", "member", fmt.Sprintf("%016x", h.From), "name", h.Name, "purpose", string(h.Purpose), "reason", err)
	}
	if h.Purpose == prompt {
		p.checkDown(h.From, c, events)
	}
}

// reject logs a refusal and sends it to the caller.
func (p *Port) reject(c net.Conn, h Hello, why *Refusal) {
	host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	p.notes.say(p.log, levelOf(why), fmt.Sprintf("refuse %x %s", h.From, why.Code), "peer connection rejected",
		"member", fmt.Sprintf("%016x", h.From), "name", h.Name, "from", host, "reason", why.Error())
	if errors.Is(why, ErrIncarnation) {
		p.noteOtherService("counts this node as its member", Member{ID: h.From, Name: h.Name, Addr: h.Addr})
	}
	_, _ = c.Write(appendFrame(nil, kindRefusal, encode(why)))
}

// verify compares the certificate at the other end with the name that it must
// have.
func (p *Port) verify(t *tls.Conn, name string) error {
	if name == "" {
		return errors.New("the peer did not send its member name")
	}
	return p.cfg.Verify(t.ConnectionState(), name)
}

// refusesNow says why a line is refused that would be right at another time, or
// of a member.
func (p *Port) refusesNow(h Hello, known bool) *Refusal {
	switch {
	case h.Purpose == relay && !known:
		return refuse(ErrNoMember, "%016x is not a member and may not forward requests", h.From)
	case h.Purpose == relay && p.relay.Load() == nil:
		return refuse(ErrBusy, "this node does not accept forwarded requests")
	case h.Purpose == relay && p.crowded():
		return refuse(ErrBusy, "this node has too many forwarding connections")
	case h.Purpose == snapshot && p.noRoom.Load():
		return refuse(ErrBusy, "its disk has no room for a snapshot")
	}
	return nil
}

// levelOf is how loud a refusal is: founders that are quicker than others are
// nothing to worry about.
func levelOf(err error) slog.Level {
	if errors.Is(err, ErrNoMember) {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}

// replace notes the newest line of a member and ends the one before it: its
// other end has given that up, whether or not this end knows.
func (p *Port) replace(key lineKey, c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if old := p.mu.taken[key]; old != nil {
		_ = old.Close()
	}
	p.mu.taken[key] = raw(c)
}

// raw is the connection below TLS, by which open ones are known.
func raw(c net.Conn) net.Conn {
	if t, ok := c.(*tls.Conn); ok {
		return t.NetConn()
	}
	return c
}

// learn notes what a member's release can apply.
func (p *Port) learn(id uint64, supports uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.knows[id] = supports
}

// receive reads a line to its end, and says why it ended.
func (p *Port) receive(c net.Conn, r *bufio.Reader, h Hello, self Self, events Events) error {
	for {
		k, body, err := readFrame(r, MaxFrame)
		if err != nil {
			return err
		}
		switch k {
		case kindMessage:
			m, err := decodeMessage(body)
			if err != nil {
				return err
			}
			if m.Raft.GetFrom() != h.From || m.Raft.GetTo() != self.ID || m.Group != h.Group {
				return fmt.Errorf("%w: a message from %016x to %016x of group %d", ErrFrame, m.Raft.GetFrom(), m.Raft.GetTo(), m.Group)
			}
			events.Receive(m)
		case kindPing:
			if len(body) != pingLen {
				return fmt.Errorf("%w: a ping of %d bytes", ErrFrame, len(body))
			}
			p.setFlags(h.From, body[0])
			var answer []byte
			if h.Purpose == prompt {
				answer = appendFrame(nil, kindReport, encode(p.reportFor(h.From)))
			}
			_ = c.SetWriteDeadline(time.Now().Add(p.idle()))
			if _, err := c.Write(appendFrame(answer, kindPong, []byte{p.flags()}, body[1:])); err != nil {
				return err
			}
		case kindFacts:
			var f Facts
			if err := decode(body, &f); err != nil {
				return err
			}
			if f.ID != h.From {
				return fmt.Errorf("%w: %016x claims to be %016x", ErrFrame, h.From, f.ID)
			}
			p.passOn(f)
			events.Told(f)
		case kindFound:
			var f Facts
			if err := decode(body, &f); err != nil {
				return err
			}
			p.foundAt(f.ID, f.PeerAddr, false)
		case kindDataReport:
			if err := self.receiveDataReport(h.From, body); err != nil {
				return err
			}
		case kindBroadcast:
			if receive := p.broadcasts.Load(); receive != nil {
				(*receive)(body, c.RemoteAddr())
			}
		default: // a newer release may say more
		}
	}
}

// pingLen is the length of a ping's body: flags and a number.
const pingLen = 9

// The flags of a ping or pong. A receiver ignores those that it does not know.
const (
	flagUnfit       = 1 << iota // the sender should not lead
	flagRefusesData             // the sender is short of disk space
)

func (p *Port) flags() (flags byte) {
	if p.unfit.Load() {
		flags |= flagUnfit
	}
	if p.refusesData.Load() {
		flags |= flagRefusesData
	}
	return flags
}

func (p *Port) setFlags(id uint64, flags byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.flags[id] = flags
}
