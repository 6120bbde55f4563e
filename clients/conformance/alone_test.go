//go:build integration && linux

package conformance

import (
	"slices"
	"strconv"

	"holdfast/fence"
)

// The scenarios in this file see the service only through the client, so they also run on
// its test double.

// queueAndInspect: a try and a timed wait are refused, a wait is served, and the client can
// see who holds the lock.
func queueAndInspect(s *stage) {
	a := s.start(longTTL)
	if e := a.inspect(); len(e.Holders)+len(e.Tokens)+len(e.Value)+e.Waiters > 0 {
		s.Errorf("a free lock is %+v", e)
	}
	value := s.value("db7:5432 grün")
	g := a.begin(command{Value: value})
	if e := g.outcome(); e.Event != "granted" || e.TokenNumber != strconv.FormatUint(g.token().Number, 10) {
		s.Fatalf("got %+v, want a grant with its token's number", e)
	}
	if e := a.begin(command{WaitMs: new(0)}).fails("Busy", "HeldByYou"); !slices.Equal(e.Holders, []string{a.label}) {
		s.Errorf("the error does not name the holder: %+v", e)
	}
	s.until("a timed wait to be confirmed as busy", func() bool {
		return a.begin(command{WaitMs: new(500)}).fails("Busy", "Unavailable").Error == "Busy"
	})
	next := a.begin(command{})
	s.until("the waiter to be seen", func() bool { return a.inspect().Waiters == 1 })
	if e := a.inspect(); !slices.Equal(e.Holders, []string{a.label}) || !slices.Equal(e.Tokens, []string{g.token().String()}) || e.Value != value {
		s.Errorf("the held lock is %+v", e)
	}
	next.pending()
	g.release()
	if next.granted().token().Number <= g.token().Number {
		s.Errorf("token %v follows %v", next.token(), g.token())
	}
	next.release()
}

// modes: shared holders have one token, and permits have their own slots.
func modes(s *stage) {
	a := s.start(longTTL)
	first, second := a.hold(command{Shared: true}), a.hold(command{Shared: true})
	if first.token() != second.token() || first.token().Mode != fence.Shared {
		s.Errorf("shared holders have the tokens %v and %v", first.token(), second.token())
	}
	a.begin(command{WaitMs: new(0)}).fails("HeldByYou", "Busy")
	first.release()
	s.wantError(second.check(), "")
	second.release()
	first, second = a.hold(command{Limit: 2}), a.hold(command{Limit: 2})
	if first.token().Slot == second.token().Slot {
		s.Errorf("permits have the tokens %v and %v", first.token(), second.token())
	}
	a.begin(command{Limit: 2, WaitMs: new(0)}).fails("HeldByYou", "Busy")
	first.release()
	second.release()
}

// onceForAlone: a key runs once, or with retry-failed until it succeeds. A refusal has the
// earlier run's outcome.
func onceForAlone(s *stage) {
	a := s.start(longTTL)
	monday, retry := command{OnceFor: "monday"}, command{OnceFor: "monday", RetryFailed: true}
	refused := func(c command, outcome string) {
		s.Helper()
		if e := a.begin(c).fails("Closed"); e.Detail != outcome {
			s.Errorf("got %+v, want the outcome %q", e, outcome)
		}
	}
	first := a.hold(monday)
	refused(monday, "running")
	s.wantError(first.call(command{Op: "release", Fail: true}, "released"), "WorkFailed")
	refused(monday, "failed")
	second := a.hold(retry)
	second.takeAway()
	second.lost("revoked")
	second.releaseLost()
	refused(monday, "lost")
	a.hold(retry).release()
	refused(retry, "succeeded")
	a.hold(command{OnceFor: "tuesday"}).release()
}

// lossAlone: a loss is signalled, fails the block and spares the client's other grant.
func lossAlone(s *stage) {
	a := s.start(longTTL)
	g, other := a.hold(command{}), a.anchor()
	g.takeAway()
	g.lost("revoked")
	g.releaseLost()
	s.wantError(other.check(), "")
	other.release()
	a.hold(command{}).release()
}

// campaignAlone: a candidate publishes its value, and campaigns again after a loss.
func campaignAlone(s *stage) {
	a := s.start(longTTL)
	value := s.value("here:80")
	c := a.begin(command{Op: "campaign", Value: value}).granted()
	first := c.token()
	if e := a.inspect(); e.Value != value {
		s.Errorf("the election is %+v", e)
	}
	c.takeAway()
	a.receive(c.losses, "lost")
	if c.granted().token().Number <= first.Number {
		s.Errorf("token %v follows %v", c.token(), first)
	}
	c.release()
	s.until("the primary to have resigned", func() bool { return len(a.inspect().Holders) == 0 })
}

// burst: more callers wait than a pool has connections. Calls from one event loop are
// granted in their order, and the client's other locks are not affected.
func burst(s *stage) {
	const callers = 300
	a := s.start(longTTL)
	g := a.hold(command{})
	granted := make(chan *request, callers)
	for range callers {
		r := a.begin(command{})
		go func() {
			select {
			case e := <-r.replies:
				r.replies <- e
				granted <- r
			case <-s.ctx.Done():
			}
		}()
	}
	a.hold(command{Lock: s.lock + "/other"}).release()
	g.release()
	for last, left := -1, callers; left > 0; left-- {
		select {
		case r := <-granted:
			if r.granted().release(); s.language.eventLoop && r.id < last {
				s.Fatalf("call %d was granted after call %d", r.id, last)
			}
			last = r.id
		case <-s.ctx.Done():
			s.Fatalf("%d callers were never served", left)
		}
	}
}

// grantBelongsToItsHandle: a handle that one thread acquired is released by another, and
// releasing a lost one leaves its successor alone.
func grantBelongsToItsHandle(s *stage) {
	a := s.start(longTTL)
	first := a.hold(command{Handle: true})
	second := a.begin(command{Handle: true})
	s.until("the second handle to wait", func() bool {
		second.pending()
		return a.inspect().Waiters == 1
	})
	first.takeAway()
	second.granted()
	first.releaseLost()
	s.wantError(second.check(), "")
	if e := a.inspect(); !slices.Equal(e.Tokens, []string{second.token().String()}) {
		s.Errorf("after the first handle's release, the lock is %+v", e)
	}
	second.release()
}
