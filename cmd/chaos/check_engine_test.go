//go:build integration

package main

import (
	"slices"
	"testing"
)

// runKey adds a request that is granted at an instant, and released 10 ms later.
func (s *scene) runKey(at int64, op, lock, key string, number uint64, succeeded bool) {
	s.add(
		record{At: ms(at), Kind: kindAcquire, Op: op, Lock: lock, Key: key},
		record{At: ms(at + 1), Kind: kindGranted, Op: op, Number: number, Until: ms(at + 1000)},
		record{At: ms(at + 10), Kind: kindRelease, Op: op},
		record{At: ms(at + 11), Kind: kindReleased, Op: op, Result: resultDone, Succeeded: succeeded},
	)
}

// refuseKey adds a request that is told of an earlier run.
func (s *scene) refuseKey(at int64, op, lock, key string, number uint64, succeeded bool) {
	s.add(
		record{At: ms(at), Kind: kindAcquire, Op: op, Lock: lock, Key: key},
		record{At: ms(at + 1), Kind: kindUsed, Op: op, Number: number, Succeeded: succeeded},
	)
}

// hold adds a grant that lasts for 50 ms.
func (s *scene) hold(at int64, op, lock string, shared bool, number uint64, slot uint32) {
	s.add(
		record{At: ms(at), Kind: kindAcquire, Op: op, Lock: lock, Shared: shared},
		record{At: ms(at + 1), Kind: kindGranted, Op: op, Number: number, Slot: slot, Until: ms(at + 1000)},
		record{At: ms(at + 50), Kind: kindRelease, Op: op},
	)
}

// goodEngineScene has two locks with the same keys and the same numbers, which the engine allows.
func goodEngineScene() *scene {
	s := &scene{}
	s.runKey(100, "failed", "a/retry", "monday", 1, false)
	s.runKey(200, "retried", "a/retry", "monday", 2, true)
	s.refuseKey(300, "refused", "a/retry", "monday", 2, true)
	s.runKey(400, "unanswered", "a/retry", "tuesday", 3, false)
	s.runKey(500, "once", "b/once", "monday", 1, false)
	s.refuseKey(600, "not retried", "b/once", "monday", 1, false)
	s.hold(100, "reader", "c/shared", true, 1, 0)
	s.hold(110, "second reader", "c/shared", true, 1, 0)
	s.hold(200, "writer", "c/shared", false, 3, 0)
	s.hold(100, "permit", "d/permits", false, 1, 0)
	s.hold(110, "second permit", "d/permits", false, 2, 1)
	return s
}

// expectOfEngine requires that a changed scene violates exactly the wanted checks.
func expectOfEngine(t *testing.T, change func(*scene), want []string) {
	t.Helper()
	s := goodEngineScene()
	change(s)
	e := s.evidence(t)
	e.engine = true
	var j judge
	e.judgeAll(&j)
	var got []string
	for _, v := range j.violations {
		got = append(got, v.check)
	}
	slices.Sort(got)
	if !slices.Equal(slices.Compact(got), want) || len(j.undecided) > 0 {
		t.Errorf("got %v and undecided %q, want %q", j.violations, j.undecided, want)
	}
}

func TestChecksOfTheEnginesPermitsAndReaders(t *testing.T) {
	earlyWriter := func(s *scene) { s.at(kindAcquire, "writer").At, s.at(kindGranted, "writer").At = ms(154), ms(155) }
	revoked := func(generation uint64) func(*scene) {
		return func(s *scene) {
			s.add(record{At: ms(152), Kind: kindRevoke, Op: "revoke", Lock: "c/shared", Grant: 2, Generation: generation, Now: true})
			earlyWriter(s)
		}
	}
	seesThree := func(s *scene) {
		s.add(
			record{At: ms(120), Kind: kindGet, Op: "get", Lock: "d/permits"},
			record{At: ms(121), Kind: kindGot, Op: "get", Holders: []uint64{1, 2, 3}, Result: resultDone},
		)
	}
	for name, c := range map[string]struct {
		change func(*scene)
		want   []string
	}{
		"a further slot":           {func(s *scene) { s.hold(120, "extra", "d/permits", false, 3, 2) }, []string{"too many permits"}},
		"a further holder is seen": {seesThree, []string{"too many permits"}},
		"a slot twice":             {func(s *scene) { s.hold(120, "extra", "d/permits", false, 3, 1) }, []string{"overlapping leases"}},
		"a writer beside a reader": {earlyWriter, []string{"overlapping leases"}},
		"a reader beside a writer": {func(s *scene) { s.hold(210, "late", "c/shared", true, 4, 0) }, []string{"overlapping leases"}},
		"an old generation":        {func(s *scene) { s.hold(300, "late", "c/shared", true, 1, 0) }, []string{"tokens rise"}},
		"a writer's number":        {func(s *scene) { s.hold(300, "late", "c/shared", true, 3, 0) }, []string{"tokens rise"}},
		"a revoked reader":         {revoked(1), nil},
		"another revoked reader":   {revoked(7), []string{"overlapping leases"}},
	} {
		t.Run(name, func(t *testing.T) { expectOfEngine(t, c.change, c.want) })
	}
}

func TestChecksOfTheEngine(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*scene)
		want   []string
	}{
		"a good history": {func(*scene) {}, nil},
		"a second success": {
			func(s *scene) { s.runKey(700, "again", "a/retry", "monday", 4, true) },
			[]string{"key ran again", "second success of a key"},
		},
		"a failed run after a success": {
			func(s *scene) { s.runKey(700, "again", "a/retry", "monday", 4, false) },
			[]string{"key ran again"},
		},
		"a refusal that names another success": {
			func(s *scene) { s.at(kindUsed, "refused").Number = 1 },
			[]string{"key ran again", "second success of a key"},
		},
		"a retry after a release without an answer": {
			func(s *scene) { s.runKey(700, "again", "a/retry", "tuesday", 4, true) },
			nil,
		},
		"a retry after a success that only a refusal reported": {
			func(s *scene) {
				s.refuseKey(650, "told", "a/retry", "tuesday", 3, true)
				s.runKey(700, "again", "a/retry", "tuesday", 4, true)
			},
			[]string{"key ran again", "second success of a key"},
		},
		"a second run without retries": {
			func(s *scene) { s.runKey(700, "again", "b/once", "monday", 2, false) },
			[]string{"key ran again"},
		},
		"a falling token": {
			func(s *scene) {
				s.at(kindGranted, "once").Number = 5
				s.runKey(700, "lower", "b/once", "tuesday", 4, true)
			},
			[]string{"tokens rise"},
		},
		"a token twice": {
			func(s *scene) { s.runKey(700, "same", "b/once", "tuesday", 1, true) },
			[]string{"tokens rise"},
		},
		"an overlap beside a revocation of another lock's grant with that number": {
			func(s *scene) {
				s.add(record{At: ms(502), Kind: kindRevoke, Op: "revoke", Lock: "a/retry", Grant: 1, Now: true})
				s.runKey(505, "early", "b/once", "tuesday", 2, true)
			},
			[]string{"overlapping leases"},
		},
	} {
		t.Run(name, func(t *testing.T) { expectOfEngine(t, c.change, c.want) })
	}
}
