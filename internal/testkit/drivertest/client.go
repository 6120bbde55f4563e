package drivertest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"holdfast"
	"holdfast/fence"
	"holdfast/internal/driver"
)

// held is a grant, or a hold without a token.
type held interface {
	Lock() string
	State() holdfast.State
	Cause() *holdfast.Lost
	Context() context.Context
	Release(context.Context, ...holdfast.ReleaseOption) error
}

// tokenOf is the zero token for a hold.
func tokenOf(h held) fence.Token {
	if g, ok := h.(*holdfast.Grant); ok {
		return g.Token()
	}
	return fence.Token{}
}

// A client is one with tokens or without, for cases that both suites have.
type client struct {
	*pulse
	name    string
	link    *Link
	acquire func(ctx context.Context, lock string, queued chan<- struct{}) (held, error)
	close   func(context.Context) error
	locker  *holdfast.EfficiencyLocker
}

func (s *stage) client(name string, o *holdfast.Options) client {
	s.Helper()
	if _, fenced := s.world.(World); fenced {
		a := s.actorWith(name, o)
		return client{&a.pulse, name, a.link, func(ctx context.Context, lock string, queued chan<- struct{}) (held, error) {
			g, err := a.Acquire(ctx, lock, holdfast.Queued(queued))
			if err != nil {
				return nil, err
			}
			return s.keep(g), nil
		}, a.Close, a.Efficiency()}
	}
	p := s.plainWith(name, o)
	return client{&p.pulse, name, p.link, func(ctx context.Context, lock string, queued chan<- struct{}) (held, error) {
		h, err := p.Acquire(ctx, lock, holdfast.Queued(queued))
		if err != nil {
			return nil, err
		}
		return h, nil
	}, p.Close, p.EfficiencyLocker}
}

// patience bounds what must happen at some time, on any machine.
const patience = 2 * time.Minute

// take acquires a lock that is free, or soon will be.
func (s *stage) take(c client, lock string) held {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	h, err := c.acquire(ctx, lock, make(chan struct{}, 1))
	if err != nil {
		s.Fatalf("%s: %v", c.name, err)
	}
	return h
}

func (s *stage) giveBack(h held) {
	s.Helper()
	s.confirmed(h.Release(s.ctx), h)
}

// release returns the result of a release. In real time it waits for a confirmation
// that is late.
func (s *stage) release(ctx context.Context, h held) error {
	err := h.Release(ctx)
	if s.late(err) {
		return s.awaitRelease(ctx, h)
	}
	return err
}

// awaitRelease waits until the client has completed a pending release in the background.
// Calling Release again would itself send a retry, so that is done only for a lost
// grant, whose state does not show the confirmation.
func (s *stage) awaitRelease(ctx context.Context, h held) error {
	for end := time.Now().Add(patience); time.Now().Before(end); s.pass(10 * time.Millisecond) {
		if h.State() == holdfast.StateReleasing {
			continue
		}
		if err := h.Release(ctx); !errors.Is(err, holdfast.ErrReleasePending) {
			return err
		}
	}
	return fmt.Errorf("the release of %q is still pending after %v", h.Lock(), patience)
}

// retriedReleaseCase: the client repeats a release that was refused or lost, without a
// second call of Release. Another grant keeps the session alive, so nothing else can
// free the lock.
func (s *stage) retriedReleaseCase() {
	o := s.options(s.lock + ".a")
	o.TTL = 10 * s.TTL // expiry is not the subject
	a, b := s.client("a", o), s.client("b", s.options(s.lock+".b"))
	other := s.take(a, s.lock+".other")
	for _, fault := range []Fault{{Refuse: &driver.Error{Kind: driver.Unavailable, Outcome: driver.No}}, {DropRequest: true}} {
		h := s.take(a, s.lock)
		a.link.On(func(c Call) Fault {
			if c.Op == OpRelease {
				return fault
			}
			return Fault{}
		})
		if err := h.Release(s.ctx); !errors.Is(err, holdfast.ErrReleasePending) {
			s.Fatalf("release that fails: %v, want ErrReleasePending", err)
		}
		a.link.On(nil)
		s.eventually(2*s.TTL, "the release is repeated and confirmed", func() bool { return h.State() == holdfast.StateReleased })
		s.giveBack(s.take(b, s.lock))
	}
	if got := s.stateOf(other); got != holdfast.StateHeld {
		s.Errorf("another grant of the session is %v", got)
	}
	s.giveBack(other)
}

// lostRepliesCase: the first answer to each call is lost in turn, and the service
// has done what was asked. The client goes on, and leaves nothing behind.
func (s *stage) lostRepliesCase() {
	var all sync.WaitGroup
	for _, op := range []Op{OpOpen, OpKeepalive, OpAcquire, OpCancel, OpRelease, OpEnd} {
		o := s.options(s.lock + "." + string(op))
		o.OpenTimeout = 10 * s.TTL // the lost answer to an open is waited for
		c := s.client(string(op), o)
		c.link.On(func(call Call) Fault { return Fault{DropReply: call.Op == op && call.N == 1} })
		all.Go(func() {
			if err := s.life(c, s.lock+"."+string(op)); err != nil {
				s.Errorf("the first answer to %s was lost: %v", op, err)
			}
			if len(c.link.Calls(op)) == 0 {
				s.Errorf("%s was never called: the test tests nothing", op)
			}
		})
	}
	all.Wait()
	after := s.client("after", s.options(s.lock+".after"))
	began := time.Now()
	for _, op := range []Op{OpOpen, OpKeepalive, OpAcquire, OpCancel, OpRelease, OpEnd} {
		s.giveBack(s.take(after, s.lock+"."+string(op)))
	}
	if took := time.Since(began); took > s.TTL/2+s.Slack {
		s.Errorf("the locks were free after %v only", took)
	}
}

// life is all that a client does: it holds a lock, gives up to wait for it a second
// time, gives it back, and ends.
func (s *stage) life(c client, lock string) error {
	h, err := c.acquire(s.ctx, lock, make(chan struct{}, 1))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	queued := make(chan struct{}, 1)
	go func() {
		select {
		case <-queued:
		case <-s.ctx.Done():
		}
		cancel()
	}()
	switch second, err := c.acquire(ctx, lock, queued); {
	case err == nil && h.State() != holdfast.StateLost:
		return errors.New("two handles hold the lock")
	case err == nil:
		return errors.Join(h.Cause(), second.Release(s.ctx))
	case !errors.Is(err, context.Canceled):
		return err
	}
	s.pass(2 * s.interval())
	for !s.Virtual && len(c.link.Calls(OpKeepalive)) == 0 && h.State() != holdfast.StateLost {
		s.pass(10 * time.Millisecond) // after a pause of the process the release could come first
	}
	if h.State() == holdfast.StateLost {
		return h.Cause()
	}
	s.confirmed(h.Release(s.ctx), h)
	if err := c.close(s.ctx); !s.late(err) {
		return err
	}
	return nil
}
