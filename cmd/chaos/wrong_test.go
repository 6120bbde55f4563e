//go:build integration

package main

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// wrongs are histories in which one thing is wrong, and the check that is there
// for it.
var wrongs = []struct {
	name, check string
	spoil       func(*scene)
}{
	{"a number twice", "tokens rise", func(s *scene) { s.renumber("b1", 6, 5) }},
	{"a lower number", "tokens rise", func(s *scene) { s.renumber("c1", 90, 4) }},
	{"a number that a revoke had burnt", "tokens rise", func(s *scene) { s.renumber("w1", 13, 12) }},
	{"a polite revoke that burns no number", "tokens rise", func(s *scene) { s.event(eventRevoked, 10).burnt = 10 }},
	{"a revoke at once that burns no number", "tokens rise", func(s *scene) { s.event(eventReleased, 20).burnt = 20 }},

	{"two believers", "overlapping leases", func(s *scene) { s.at(kindRelease, "a1").At = ms(20) }},
	{"two believers, by deadline", "overlapping leases", func(s *scene) { s.at(kindGranted, "b1").Until = ms(3002) }},
	{"a writer beside a reader", "overlapping leases", func(s *scene) { s.at(kindGranted, "w1").At = ms(129) }},
	{"readers of two generations", "overlapping leases", func(s *scene) { s.at(kindGranted, "q1").Number = 11 }},
	{"two with one permit", "overlapping leases", func(s *scene) { s.at(kindGranted, "y1").Slot = 0 }},
	{"a polite revoke that breaks the promise", "overlapping leases", func(s *scene) { s.at(kindRevoke, "v2").Now = false }},
	{"a slot above the limit", "too many permits", func(s *scene) { s.at(kindGranted, "y1").Slot = 2 }},
	{"deadlines that make no sense", "harness", func(s *scene) {
		for i := range s.records {
			s.records[i].Until = min(s.records[i].Until, 1)
		}
	}},
	{"written while somebody reads", "readers", func(s *scene) { s.at(kindSaw, "r1").Version = 1 }},

	{"a stale write", "stale write accepted", func(s *scene) { l := s.ledgers["l"]; l[1], l[2] = l[2], l[1] }},
	{"a version twice", "lost update", func(s *scene) { s.ledgers["l"][2].version = 2; s.at(kindWrite, "b1/0").Version = 2 }},
	{"an acknowledged write gone", "lost update", func(s *scene) { s.ledgers["l"] = s.ledgers["l"][:2] }},
	{"a refused write there", "ledger", func(s *scene) { s.at(kindWrote, "b1/0").Result = resultRefused }},
	{"a write of nobody", "ledger", func(s *scene) { s.ledgers["l"] = append(s.ledgers["l"], entry{4, 90, "x"}) }},
	{"a write twice", "ledger", func(s *scene) { s.ledgers["l"] = append(s.ledgers["l"], s.ledgers["l"][2]) }},
	{"a write under another's permit", "ledger", func(s *scene) { s.ledgers["n/permits"] = s.ledgers["n/permits.1"]; delete(s.ledgers, "n/permits.1") }},
	{"a write after the revoke", "revoked write accepted", func(s *scene) {
		s.at(kindWrote, "x1/0").Result = resultDone
		s.ledgers["n/permits"] = []entry{{1, 20, "x1/0"}}
	}},
	{"a lawful write refused", "valid write refused", func(s *scene) {
		s.at(kindWrote, "b1/0").Result = resultRefused
		s.ledgers["l"] = s.ledgers["l"][:2]
	}},

	{"a grant of another lock", "grants", func(s *scene) { s.event(eventGranted, 6).lock = "m/shared" }},
	{"a grant that the service does not tell", "grants", func(s *scene) { s.untold(eventGranted, 90) }},
	{"a grant that nobody asked for", "grants", func(s *scene) { s.event(eventGranted, 90).op = "d1" }},
	{"one request granted twice", "grants", func(s *scene) {
		s.tell(over(3100, causeReleased, *s.event(eventGranted, 90)), begun(3200, "c1", grantEvent{lock: "l", grant: 91, number: 91}))
	}},
	{"a reader who may write", "grants", func(s *scene) { s.event(eventGranted, 13).shared = true }},
	{"a client is told another number", "grants", func(s *scene) { s.at(kindGranted, "c1").Number = 91 }},

	{"granted while it is held", "one holder", func(s *scene) { s.untold(eventReleased, 6) }},
	{"an end without a beginning", "one holder", func(s *scene) { s.untold(eventGranted, 6) }},
	{"a reader with a token of its own", "one holder", func(s *scene) { s.event(eventGranted, 11).number = 11 }},
	{"a reader joins after a revoke", "one holder", func(s *scene) {
		i := slices.IndexFunc(s.events, func(e grantEvent) bool { return e.kind == eventRevoked })
		s.events[i], s.events[i-1] = s.events[i-1], s.events[i]
	}},
	{"one permit twice", "one holder", func(s *scene) { s.event(eventGranted, 21).slot = 0 }},
	{"a permit too many", "one holder", func(s *scene) { s.event(eventGranted, 21).slot = 2 }},

	{"asked back by nobody", "revokes", func(s *scene) { s.without("v1", kindRevoke) }},
	{"taken by nobody", "revokes", func(s *scene) { s.without("v2", kindRevoke) }},
	{"taken a moment before its time", "revokes", func(s *scene) { s.event(eventReleased, 21).clock = clockAt(2299) }},
	{"held on after a revoke", "revokes", func(s *scene) { s.event(eventReleased, 21).clock = clockAt(6400) }},
	{"ended for no reason", "revokes", func(s *scene) { s.event(eventReleased, 6).cause = "epoch" }},

	{"expired before its deadline", "event timing", func(s *scene) { s.event(eventReleased, 6).at = ms(1700) }},
	{"free before it was released", "event timing", func(s *scene) { s.event(eventReleased, 13).at = ms(139) }},
	{"taken before the deadline", "event timing", func(s *scene) { s.event(eventReleased, 21).at = ms(2199) }},

	{"a holder is not seen", "linearizable", func(s *scene) { s.at(kindGot, "g1").Holders = nil }},
	{"one reader of two is seen", "linearizable", func(s *scene) { s.at(kindGot, "g2").Holders = []uint64{10} }},
	{"the next holder is seen too early", "linearizable", func(s *scene) { s.at(kindGot, "g1").Holders = []uint64{6} }},
	{"a holder that never was", "linearizable", func(s *scene) { s.at(kindGot, "g1").Holders = []uint64{4} }},
	{"granted before it was free", "linearizable", func(s *scene) { s.at(kindGranted, "b1").At = ms(9) }},
	{"seen after a revoke at once", "linearizable", func(s *scene) {
		s.add(record{At: ms(213), Kind: kindGet, Op: "g3", Task: "e", Lock: "n/permits"},
			record{At: ms(214), Kind: kindGot, Op: "g3", Holders: []uint64{20, 21}, Result: resultDone})
	}},
	{"a lock that nobody ever held is held", "linearizable", func(s *scene) {
		s.at(kindGet, "g2").Lock = "o"
		s.without("g1", kindGot)
	}},
}

// Each check sees what it is there for.
func TestWhatIsWrongIsSeen(t *testing.T) {
	for _, c := range wrongs {
		s := goodScene()
		c.spoil(s)
		var j judge
		e := s.evidence(t)
		e.judgeAll(&j)
		e.linearizable(&j, time.Minute)
		if !slices.ContainsFunc(j.violations, func(v violation) bool { return v.check == c.check }) {
			t.Errorf("%s: want a violation of %q, got %v", c.name, c.check, j.violations)
		}
	}
}

// Without all events a history is undecided, and not called good.
func TestMissedEventsAreSaid(t *testing.T) {
	s := goodScene()
	s.events = nil
	var j judge
	e := s.evidence(t)
	e.judgeAll(&j)
	if decided := e.linearizable(&j, time.Minute); decided != 0 || len(j.undecided) != 2 || len(j.violations) > 0 {
		t.Errorf("%d decided, undecided: %v, violations: %v", decided, j.undecided, j.violations)
	}
}

// What a killed client did not note may have happened or not.
func TestUnknownOutcomesAreUnknown(t *testing.T) {
	for name, spoil := range map[string]func(*scene){
		"killed before it was told of its grant": func(s *scene) {
			s.without("b1", kindGranted, kindWrite, kindWrote)
			s.ledgers["l"] = s.ledgers["l"][:2]
		},
		"a grant that came too late, and was read": func(s *scene) {
			s.add(record{At: ms(2000), Kind: kindAcquire, Op: "d1", Task: "d", Lock: "l"},
				record{At: ms(2001), Kind: kindGet, Op: "g3", Task: "e", Lock: "l"},
				record{At: ms(2004), Kind: kindGot, Op: "g3", Holders: []uint64{30}, Result: resultDone},
				record{At: ms(2003), Kind: kindFailed, Op: "d1"})
			late := grantEvent{lock: "l", grant: 30, number: 30}
			i := slices.IndexFunc(s.events, func(e grantEvent) bool { return e.at > ms(2002) })
			s.events = slices.Insert(s.events, i, begun(2002, "d1", late), over(2005, causeCancelled, late))
		},
		"begun anew in another session, and granted in both": func(s *scene) {
			first := grantEvent{lock: "l", grant: 30, number: 30}
			i := slices.IndexFunc(s.events, func(e grantEvent) bool { return e.at > ms(3001) })
			s.events = slices.Insert(s.events, i, begun(3001, "c1", first), over(3001, causeEnded, first))
			s.event(eventGranted, 90).session = 2
		},
		"many tries that failed": func(s *scene) {
			for i := range 1000 {
				op := fmt.Sprint("f", i)
				s.add(record{At: ms(2), Kind: kindAcquire, Op: op, Task: op, Lock: "l"}, record{At: ms(2), Kind: kindFailed, Op: op})
			}
		},
		"a release that was not confirmed": func(s *scene) { s.at(kindReleased, "a1").Result = resultUnknown },
		"a write that was not confirmed": func(s *scene) {
			s.at(kindWrote, "b1/0").Result = resultUnknown
			s.ledgers["l"] = s.ledgers["l"][:2]
		},
		"a revoke that was not confirmed": func(s *scene) { s.without("v2", kindRevoked, kindArmed) },
	} {
		s := goodScene()
		spoil(s)
		if v := s.judge(t); len(v) > 0 {
			t.Errorf("%s: %v", name, v)
		}
	}
}

// A long history of a contended lock, with readers, with grants that expired,
// and with a watcher that lags by seconds, is decided soon.
func TestALongHistoryIsDecided(t *testing.T) {
	const grants, lag = 10_000, 5000
	h := newHistory()
	events := make([]grantEvent, 0, 2*grants)
	var ends []grantEvent
	for i := range int64(grants) {
		// Four readers at a time, and then a writer.
		op, at, first := fmt.Sprint("a", i), 100*(i/5), i/5*5
		e := grantEvent{lock: "l/shared", grant: uint64(i + 1), number: uint64(first + 1), shared: i%5 < 4}
		if !e.shared {
			at, e.number = at+50, e.grant
		}
		if i%5 == 0 || !e.shared {
			events, ends = append(events, ends...), nil
		}
		told := (at/lag + 1) * lag
		events = append(events, begun(told, op, e))
		ends = append(ends, over(told, causeReleased, e))
		records := []record{
			{At: ms(max(0, at-300)), Kind: kindAcquire, Op: op, Task: op, Lock: e.lock, Shared: e.shared},
			{At: ms(at + 5 + i%5), Kind: kindGranted, Op: op, Number: e.number, Until: ms(at + 40)},
			{At: ms(at + 15), Kind: kindGet, Op: "g" + op, Lock: e.lock},
			{At: ms(at + 25), Kind: kindGot, Op: "g" + op, Holders: holdersOf(i), Result: resultDone},
			{At: ms(at + 30), Kind: kindRelease, Op: op},
			{At: ms(at + 45), Kind: kindReleased, Op: op, Result: resultDone},
		}
		for _, r := range records[:6-2*(i%2)] { // each second one is killed
			if err := h.add(r); err != nil {
				t.Fatal(err)
			}
		}
	}
	e := evidence{history: h, events: append(events, ends...)}
	var j judge
	e.grantsAreKnown(&j)
	if e.linearizable(&j, time.Minute) != 1 || len(j.violations) > 0 {
		t.Errorf("%v, undecided: %v", j.violations[:min(3, len(j.violations))], j.undecided)
	}
}

// holdersOf is who holds the lock while the holder i of that history reads it.
func holdersOf(i int64) []uint64 {
	if i%5 == 4 {
		return []uint64{uint64(i + 1)}
	}
	first := uint64(i/5*5 + 1)
	return []uint64{first, first + 1, first + 2, first + 3}
}
