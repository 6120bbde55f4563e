package history

import (
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/fence"
)

func at(seconds float64) Instant { return Instant(seconds * float64(time.Second)) }

// A scene builds a history whose calls all name the lock "l", each with a client of its own.
type scene struct{ History }

// ask adds a call that ends without a grant.
func (s *scene) ask(from, to float64, answer Answer) *Call {
	id := len(s.Calls) + 1
	c := &Call{
		ID: id, Client: &Client{Host: string(rune('a' + id - 1)), TTL: LongTTL}, Request: Request{Locks: []string{"l"}},
		Asked: at(from), Answered: at(to), Answer: answer,
	}
	s.Calls = append(s.Calls, c)
	return c
}

// hold adds a call that is granted at once, and succeeds.
func (s *scene) hold(from, to float64, number uint64) *Call {
	c := s.ask(from, to+0.01, Succeeded)
	c.Granted = at(from + 0.01)
	c.Leaving = at(to)
	c.Promised = at(from + 20)
	c.Tokens = []fence.Token{{Lock: "l", Mode: fence.Exclusive, Number: number}}
	return c
}

func (s *scene) write(c *Call) *Call {
	c.Write, c.Wrote = Accepted, c.Leaving
	s.Ledger = append(s.Ledger, c.ID)
	return c
}

// run adds a call that does the work of a key.
func (s *scene) run(from, to float64, number uint64) *Call {
	return keyed(s.write(s.hold(from, to, number)))
}

func (s *scene) fault(c *Call, from, to float64) *Fault {
	s.Faults = append(s.Faults, Fault{Kind: "a cut", Host: c.Client.Host, From: at(from), Undone: at(to), To: at(to)})
	return &s.Faults[len(s.Faults)-1]
}

func (s *scene) revoke(c *Call, when float64, now bool) *Call {
	s.Revocations = append(s.Revocations, Revocation{c.Tokens[0], at(when), now})
	return c
}

func keyed(c *Call) *Call {
	c.Key = "monday"
	return c
}

func retrying(c *Call) *Call {
	c.RetryFailed = true
	return c
}

func failed(c *Call) *Call {
	c.Failed, c.Answer = true, WorkFailed
	return c
}

func fragile(c *Call) *Call {
	c.Client.TTL = time.Second
	return c
}

func lost(c *Call, promised float64) *Call {
	c.Answer, c.Promised = LockLost, at(promised)
	return c
}

func waiting(c *Call, seconds float64) *Call {
	c.Wait = at(seconds)
	return c
}

func reader(c *Call) *Call {
	c.Shared = true
	for i := range c.Tokens {
		c.Tokens[i].Mode = fence.Shared
	}
	return c
}

func permit(c *Call, slot uint32) *Call {
	c.Limit = 2
	for i := range c.Tokens {
		c.Tokens[i].Slot = slot
	}
	return c
}

// Each scene is judged twice: as it is, which is correct, and after a change that breaks one rule.
var scenes = map[string]struct {
	broken Rule
	build  func(*scene) (spoil func())
}{
	"a successor": {Overlap, func(s *scene) func() {
		first, _ := s.hold(1, 2, 1), s.hold(3, 4, 2)
		return func() { first.Leaving = at(3.5) }
	}},
	"a holder that has lost its lease": {Overlap, func(s *scene) func() {
		first, _ := lost(fragile(s.hold(1, 5, 1)), 2), s.hold(3, 4, 2)
		return func() { first.Promised = at(3.5) }
	}},
	"a loss that is not reported": {Overlap, func(s *scene) func() {
		first, _ := lost(fragile(s.hold(1, 5, 1)), 2), s.hold(3, 4, 2)
		return func() { first.Answer = Succeeded }
	}},
	"work that outlasts close": {Overlap, func(s *scene) func() {
		first, _ := lost(s.hold(1, 2.5, 1), 2), s.hold(3, 4, 2)
		first.Client.Closing = at(2)
		return func() { first.Leaving = at(5) }
	}},
	"a revocation": {Overlap, func(s *scene) func() {
		s.revoke(lost(s.hold(1, 5, 1), 20), 2, true)
		s.hold(3, 4, 2)
		return func() { s.Revocations[0].Now = false }
	}},
	"readers of one generation": {Overlap, func(s *scene) func() {
		_, second := reader(s.hold(1, 4, 1)), reader(s.hold(2, 3, 1))
		return func() { second.Tokens[0].Number = 2 }
	}},
	"permits": {Overlap, func(s *scene) func() {
		_, second := permit(s.hold(1, 4, 1), 0), permit(s.hold(2, 3, 2), 1)
		return func() { permit(second, 0) }
	}},
	"a permit above the limit": {WrongToken, func(s *scene) func() {
		c := permit(s.hold(1, 2, 1), 1)
		return func() { permit(c, 2) }
	}},
	"a falling number": {TokenOrder, func(s *scene) func() {
		first, _ := s.hold(1, 2, 1), s.hold(3, 4, 2)
		return func() { first.Tokens[0].Number = 3 }
	}},
	"a falling number for a waiter": {TokenOrder, func(s *scene) func() {
		first, second := s.hold(1, 2, 1), waiting(s.hold(3, 4, 2), 10)
		second.Asked = at(0.5)
		return func() { first.Tokens[0].Number = 3 }
	}},
	"a falling number in another slot": {TokenOrder, func(s *scene) func() {
		first, _ := permit(s.hold(1, 4, 1), 0), permit(s.hold(2, 3, 2), 1)
		return func() { first.Tokens[0].Number = 3 }
	}},
	"a number twice": {TokenOrder, func(s *scene) func() {
		first, _ := s.hold(1, 2, 1), s.hold(3, 4, 2)
		return func() { first.Tokens[0].Number = 2 }
	}},
	"the order of writes": {LateWrite, func(s *scene) func() {
		s.write(s.hold(1, 2, 1))
		s.write(s.hold(3, 4, 2))
		return func() { slices.Reverse(s.Ledger) }
	}},
	"an accepted write": {MissingWork, func(s *scene) func() {
		s.write(s.hold(1, 2, 1))
		return func() { s.Ledger = nil }
	}},
	"a refused write": {Unexplained, func(s *scene) func() {
		c := lost(fragile(s.hold(1, 5, 1)), 2)
		c.Write, c.Wrote = Refused, at(3)
		return func() { c.Promised = at(4) }
	}},
	"a success without work": {MissingWork, func(s *scene) func() {
		s.run(1, 2, 1)
		second := keyed(s.ask(3, 4, Skipped))
		return func() { second.Answer = Succeeded }
	}},
	"a retry of a success": {KeyRanAgain, func(s *scene) func() {
		first, _ := failed(s.run(1, 2, 1)), retrying(s.run(3, 4, 2))
		return func() { first.Failed, first.Answer = false, Succeeded }
	}},
	"a second run without a retry": {KeyRanAgain, func(s *scene) func() {
		_, second := failed(s.run(1, 2, 1)), retrying(s.run(3, 4, 2))
		return func() { second.RetryFailed = false }
	}},
	"a retry of a success that only another call has reported": {KeyRanAgain, func(s *scene) func() {
		lost(fragile(s.run(1, 2, 1)), 2)
		retrying(s.run(5, 6, 2))
		return func() { waiting(keyed(s.ask(3, 4, Skipped)), 10) }
	}},
	"a skipped failure": {Unexplained, func(s *scene) func() {
		failed(s.run(1, 2, 1))
		second := waiting(keyed(s.ask(3, 4, Closed)), 10)
		return func() { second.Answer = Skipped }
	}},
	"a skipped running key": {Unexplained, func(s *scene) func() {
		s.run(1, 5, 1)
		second := keyed(s.ask(3, 4, Skipped))
		return func() { waiting(second, 10) }
	}},
	"a key that a waiter has used up": {Unexplained, func(s *scene) func() {
		waiting(keyed(s.ask(1, 2, Unavailable)), 1)
		return func() { keyed(s.ask(3, 4, Closed)) }
	}},
	"a refusal after the release": {Unexplained, func(s *scene) func() {
		s.hold(1, 4, 1)
		second := s.ask(2, 3, Busy)
		return func() { second.Asked, second.Answered = at(5), at(6) }
	}},
	"a release that met a fault": {Unexplained, func(s *scene) func() {
		s.fault(s.hold(1, 2, 1), 1.5, 4)
		s.ask(5, 6, Busy)
		return func() { s.Faults = nil }
	}},
	"a refusal beside a free permit": {Unexplained, func(s *scene) func() {
		permit(s.hold(1, 4, 1), 0)
		permit(s.ask(2, 3, Busy), 0)
		permit(s.hold(1, 4, 2), 1)
		return func() { s.Calls = s.Calls[:2] }
	}},
	"a reader that cannot join": {Unexplained, func(s *scene) func() {
		holder := s.hold(1, 6, 1)
		s.fault(holder, 2, 3) // a restart is no reason
		reader(s.ask(4, 5, Busy))
		return func() { reader(holder) }
	}},
	"a maximum hold that ends": {Overstay, func(s *scene) func() {
		c := lost(s.hold(1, 40, 1), 20)
		c.MaxHold, c.Warned = time.Second, at(7)
		return func() { c.Warned = at(39) }
	}},
	"a maximum hold that ends early": {Unexplained, func(s *scene) func() {
		c := lost(s.hold(1, 3, 1), 20)
		c.MaxHold = time.Second
		return func() { c.MaxHold = time.Minute }
	}},
	"a reader that is revoked before its work": {Unexplained, func(s *scene) func() {
		s.revoke(lost(reader(s.hold(1, 5, 1)), 20), 2, false)
		reader(s.ask(1.5, 3, LockLost))
		return func() { s.Revocations[0].At = at(4) }
	}},
	"a wait behind a set that waits": {IdleWait, func(s *scene) func() {
		holder := s.hold(1, 40, 1)
		holder.Locks[0], holder.Tokens[0].Lock = "m", "m"
		set := waiting(s.ask(2, 32, Busy), 30)
		set.Locks = []string{"l", "m"}
		waiting(s.ask(3, 31, Busy), 28)
		return func() { holder.Leaving, holder.Answered = at(3), at(3.1) }
	}},
	"a long fault": {SlowRecovery, func(s *scene) func() {
		outage := s.fault(waiting(s.ask(1, 31, Unavailable), 30), 1, 40)
		return func() { outage.Undone = at(2) }
	}},
	"a lost lease": {Unexplained, func(s *scene) func() {
		outage := s.fault(lost(s.hold(1, 40, 1), 20), 2, 39)
		return func() { outage.Undone, outage.To = at(5), at(5) }
	}},
	"a lost lease after an outage": {Unexplained, func(s *scene) func() {
		outage := s.fault(lost(s.hold(100, 101, 1), 100.5), 70, 99)
		return func() { outage.From, outage.To = at(10), at(39) }
	}},
	"an outage": {Unexplained, func(s *scene) func() {
		s.fault(s.ask(1, 2, Unavailable), 1, 2)
		return func() { s.Faults = nil }
	}},
	"an error that nobody expects": {Unexplained, func(s *scene) func() {
		c := s.ask(1, 2, Abandoned)
		c.Abandoned = at(1.5)
		return func() { c.Answer = "TypeError" }
	}},
	"a wait in an outage": {GaveUpEarly, func(s *scene) func() {
		c := waiting(s.ask(1, 3, Unavailable), 2)
		s.fault(c, 1, 4)
		return func() { waiting(c, 10) }
	}},
	"two waiters behind a lock that has leaked": {IdleWait, func(s *scene) func() {
		holder := s.hold(1, 40, 1)
		waiting(s.ask(2, 32, Busy), 30)
		waiting(s.ask(2, 32, Busy), 30)
		return func() { holder.Leaving, holder.Answered = at(3), at(3.1) }
	}},
}

func TestEachRuleTellsRightFromWrong(t *testing.T) {
	for name, c := range scenes {
		t.Run(name, func(t *testing.T) {
			s := &scene{}
			spoil := c.build(s)
			for _, v := range s.Judge() {
				t.Errorf("the correct history has %s", s.Story(v))
			}
			spoil()
			violations := s.Judge()
			if len(violations) == 0 {
				t.Errorf("the spoiled history lacks %s", c.broken)
			}
			for _, v := range violations {
				if v.Rule != c.broken {
					t.Errorf("want %s, got %s", c.broken, s.Story(v))
				}
			}
		})
	}
}

func TestStoryHasOnlyTheEventsThatMatter(t *testing.T) {
	s := &scene{}
	first := s.hold(1, 4, 1)
	s.hold(2, 3, 2)
	s.hold(10, 11, 3)
	s.fault(first, 1.5, 1.6)
	s.fault(first, 8, 9)
	story := s.Story(s.Judge()[0])
	for text, wanted := range map[string]bool{
		"overlapping holds: l had two holders": true, "2.010 s  call 2 of b is granted number 2": true,
		"1.500 s  fault for a until 1.600 s: a cut": true, "call 3": false, "8.000 s": false,
	} {
		if strings.Contains(story, text) != wanted {
			t.Errorf("the story has %q: %t\n%s", text, !wanted, story)
		}
	}
}
