package drivertest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/internal/testkit/lockertest"
)

// Efficiency tests an engine without tokens for mutual exclusion in the absence of
// failures, and for leaks. It does not require queue order. newWorld is called once
// per case; see [Fenced].
func Efficiency(t *testing.T, m Timing, newWorld func(testing.TB) BasicWorld) {
	cases := []testCase{
		{"Hold", (*stage).holdCase},
		{"Exclusion", (*stage).plainExclusionCase},
		{"Expiry", (*stage).expiryCase},
		{"StoppedClient", (*stage).stoppedCase},
		{"TwoHandles", (*stage).twoHandlesCase},
		{"CloseUnderWork", (*stage).closeUnderWorkCase},
		{"DeadWaiter", (*stage).deadWaiterCase},
		{"LostReplies", (*stage).lostRepliesCase},
		{"CasebookC25_NothingOutlivesRelease", (*stage).plainC25},
		{"CasebookC26_CancelAtEveryStep", (*stage).plainC26},
		{"CasebookC27_ReleaseIgnoresCancelledContext", (*stage).plainC27},
		{"CasebookC28_FailedReleaseIsRetried", (*stage).retriedReleaseCase},
	}
	run(t, m, cases, func(t testing.TB) any { return newWorld(t) })
}

// A plain is one client without tokens.
type plain struct {
	*holdfast.EfficiencyLocker
	link *Link
	pulse
}

func (s *stage) plain(name string) *plain {
	s.Helper()
	return s.plainWith(name, s.options(s.lock+"."+name))
}

func (s *stage) plainWith(name string, o *holdfast.Options) *plain {
	s.Helper()
	p := &plain{link: NewLink(s.world.(BasicWorld).Driver(s))}
	p.watch(s, o)
	l, err := holdfast.NewEfficiencyLocker(p.link, o)
	if err != nil {
		s.Fatal(err)
	}
	p.EfficiencyLocker = l
	s.Cleanup(func() {
		p.link.Heal()
		if err := lockertest.Close(l); err != nil && !s.late(err) {
			s.Errorf("close of %s: %v", name, err)
		}
	})
	return p
}

func (s *stage) mustHold(p *plain, bound time.Duration) *holdfast.Hold {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, bound+s.Slack)
	defer cancel()
	h, err := p.Acquire(ctx, s.lock)
	if err != nil {
		s.Fatal(err)
	}
	return h
}

// holdCase: what a hold is, and that a waiter gets the lock after its release.
func (s *stage) holdCase() {
	a, b := s.plain("a"), s.plain("b")
	h := s.mustHold(a, s.TTL)
	if h.Lock() != s.lock || s.stateOf(h) != holdfast.StateHeld || h.Err() != nil || h.Deadline() <= 0 {
		s.Errorf("held: lock %q, %v, %v, %v", h.Lock(), h.State(), h.Err(), h.Deadline())
	}
	if _, err := b.TryAcquire(s.ctx, s.lock); !errors.Is(err, holdfast.ErrBusy) {
		s.Errorf("try of a held lock: %v, want ErrBusy", err)
	}
	got := make(chan error, 1)
	go func() {
		got <- b.Run(s.ctx, s.lock, func(context.Context, *holdfast.Hold) error { return nil })
	}()
	s.pass(s.TTL)
	for range 2 {
		if err := s.release(s.ctx, h); err != nil {
			s.Error(err)
		}
	}
	if h.State() != holdfast.StateReleased {
		s.Errorf("released, yet %v", h.State())
	}
	select {
	case err := <-got:
		if err != nil && !s.late(err) {
			s.Error(err)
		}
	case <-time.After(s.TTL + s.Slack):
		s.Fatal("the waiter did not get the released lock")
	}
}

// plainExclusionCase: while nothing fails, sections do not overlap.
func (s *stage) plainExclusionCase() {
	var inside atomic.Int32
	var all sync.WaitGroup
	for i := range 4 {
		p := s.plain(fmt.Sprint("worker", i))
		all.Go(func() {
			for range s.scale(4, 20, 100) {
				err := p.Run(s.ctx, s.lock, func(context.Context, *holdfast.Hold) error {
					if n := inside.Add(1); n != 1 {
						s.Errorf("%d holders at a time", n)
					}
					s.pass(s.TTL / 200)
					inside.Add(-1)
					return nil
				})
				if err != nil && !errors.Is(err, holdfast.ErrReleasePending) {
					s.Error(err)
				}
			}
		})
	}
	all.Wait()
}

// expiryCase: a holder that is cut off loses its hold by its own clock, and
// somebody else gets the lock, not before.
func (s *stage) expiryCase() {
	a, b := s.plain("a"), s.plain("b")
	h := s.mustHold(a, s.TTL)
	s.eventually(s.TTL, "a keepalive was answered", func() bool { return a.pulses.Load() > 0 })
	a.link.Cut()
	loss, got := watchLoss(h.Context(), h), make(chan struct{})
	go func() {
		if next, err := b.Acquire(s.ctx, s.lock); err == nil {
			close(got)
			_ = next.Release(s.ctx)
		}
	}()
	s.lostFirst(loss, got)
	lost := time.Now()
	if off := (lost.Sub(s.start) - a.last() - s.TTL + s.margin()).Abs(); off > s.Slack+10*time.Millisecond {
		s.Errorf("lost %v off the end of the lease", off)
	}
	if h.State() != holdfast.StateLost || h.Cause() == nil {
		s.Errorf("state is %v, cause %v", h.State(), h.Cause())
	}
	s.within(2*s.TTL, "the lock of a dead holder is granted", got)
}

// stoppedCase: a client that was stopped, and goes on, neither gets its hold back
// nor harms the next one's.
func (s *stage) stoppedCase() {
	a, b := s.plain("a"), s.plain("b")
	h := s.mustHold(a, s.TTL)
	a.link.Freeze()
	next := s.mustHold(b, 2*s.TTL)
	a.link.Thaw()
	s.pass(s.interval())
	if err := s.release(s.ctx, h); err != nil {
		s.Errorf("release of a lost hold: %v", err)
	}
	s.pass(s.interval())
	if h.State() != holdfast.StateLost || s.stateOf(next) != holdfast.StateHeld {
		s.Errorf("when the stopped client goes on its hold is %v, and the new one %v", h.State(), next.State())
	}
	if _, err := a.TryAcquire(s.ctx, s.lock); !errors.Is(err, holdfast.ErrBusy) {
		s.Errorf("the stopped client tries again: %v, want ErrBusy", err)
	}
	if err := s.release(s.ctx, next); err != nil {
		s.Error(err)
	}
	if err := s.release(s.ctx, s.mustHold(a, s.TTL)); err != nil {
		s.Error(err)
	}
}

// twoHandlesCase: two parts of a process do not hold a lock together, and the
// release of an old handle, late and again, spares the new one (C29).
func (s *stage) twoHandlesCase() {
	a, b := s.plain("a"), s.plain("b")
	first := s.mustHold(a, s.TTL)
	if _, err := a.TryAcquire(s.ctx, s.lock); !errors.Is(err, holdfast.ErrHeldByYou) {
		s.Errorf("try of the own lock: %v, want ErrHeldByYou", err)
	}
	freed := make(chan struct{})
	a.link.On(func(c Call) Fault {
		if c.Op != OpRelease || c.N > 1 {
			return Fault{}
		}
		return Fault{DropReply: true, Seen: func() { close(freed) }}
	})
	released := make(chan error, 1)
	go func() { released <- first.Release(s.ctx) }()
	s.within(s.TTL, "release at the service", freed)
	second := s.mustHold(a, s.TTL)
	s.confirmed(<-released, first)
	s.confirmed(first.Release(s.ctx), first)
	if _, err := b.TryAcquire(s.ctx, s.lock); !errors.Is(err, holdfast.ErrBusy) || s.stateOf(second) != holdfast.StateHeld {
		s.Errorf("the old release freed the new hold, which is %v: %v", second.State(), err)
	}
	if err := s.release(s.ctx, second); err != nil {
		s.Error(err)
	}
}

// deadWaiterCase: who died while it waited keeps the lock from nobody for long.
func (s *stage) deadWaiterCase() {
	a, dead, b := s.plain("a"), s.plain("dead"), s.plain("b")
	h := s.mustHold(a, s.TTL)
	queued := make(chan struct{}, 1)
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	go func() { _, _ = dead.Acquire(ctx, s.lock, holdfast.Queued(queued)) }()
	s.within(2*s.TTL, "another waits", queued)
	dead.link.Cut()
	if err := s.release(s.ctx, h); err != nil {
		s.Error(err)
	}
	if err := s.release(s.ctx, s.mustHold(b, 2*s.TTL)); err != nil {
		s.Error(err)
	}
}

// plainC25: nothing of a grant goes on after its release.
func (s *stage) plainC25() {
	a, b := s.plain("a"), s.plain("b")
	for range s.scale(20, 200, 1000) {
		for _, p := range []*plain{a, b} {
			h := s.mustHold(p, s.TTL)
			s.confirmed(h.Release(s.ctx), h)
		}
	}
	s.pass(s.TTL)
	before := len(a.link.Calls(OpKeepalive))
	s.pass(s.TTL)
	if n := len(a.link.Calls(OpKeepalive)); n != before {
		s.Errorf("%d keepalives with nothing held", n-before)
	}
}

// plainC26: see the fenced case.
func (s *stage) plainC26() {
	b := s.plain("b")
	for name, step := range s.cancelSteps() {
		a := s.plain("a")
		ctx, cancel := context.WithCancel(s.ctx)
		a.link.On(func(c Call) Fault {
			if c.Op == OpAcquire && c.N == 1 {
				return step(c, cancel)
			}
			return Fault{}
		})
		h, err := a.Acquire(ctx, s.lock)
		cancel()
		switch {
		case (h == nil) == (err == nil), err != nil && !errors.Is(err, context.Canceled):
			s.Errorf("%s: %v, %v, want a hold or context.Canceled", name, h, err)
		case h != nil:
			if err := s.release(s.ctx, h); err != nil {
				s.Errorf("%s: %v", name, err)
			}
		}
		if err := s.release(s.ctx, s.mustHold(b, s.TTL)); err != nil {
			s.Errorf("%s: %v", name, err)
		}
	}
}

// plainC27: see the fenced case.
func (s *stage) plainC27() {
	a, b := s.plain("a"), s.plain("b")
	ctx, cancel := context.WithCancel(s.ctx)
	h, err := a.Acquire(ctx, s.lock)
	if err != nil {
		s.Fatal(err)
	}
	cancel()
	if err := s.release(ctx, h); err != nil {
		s.Errorf("release with a cancelled context: %v", err)
	}
	if err := s.release(s.ctx, s.mustHold(b, s.TTL)); err != nil {
		s.Error(err)
	}
}
