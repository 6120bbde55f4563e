package core

import (
	"bytes"
	"math"
	"reflect"
	"runtime"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// lookups is all that can be seen of a state without a flush.
func lookups(s *State) []any {
	out := []any{s.Size(), s.Usage()}
	for _, name := range []string{"a", "a/b", "b"} {
		v, ok := s.Lock(name, math.MaxInt)
		out = append(out, v, ok)
	}
	for id := range SessionID(5) {
		out = append(out, s.HasSession(id), s.SessionLoad(id))
		for lane := range uint32(3) {
			request, result, ok := s.Lane(id, lane)
			out = append(out, request, result, ok)
		}
	}
	for back := range uint64(8) {
		v, ok := s.GrantByNumber(s.LastNumber() - back)
		out = append(out, v, ok)
	}
	return out
}

// orderedReads each flush some of the tables.
var orderedReads = []func(*State) any{
	func(s *State) any { return s.Locks("", "", math.MaxInt) },
	func(s *State) any { return s.Locks("a", "a", 1) },
	func(s *State) any { return s.Sessions(1, math.MaxInt) },
	func(s *State) any { return []any{s.Contended(1), s.TakenBack(2)} },
	func(s *State) any { return s.Check() },
	func(s *State) any {
		var b bytes.Buffer
		return []any{s.Encode(&b), b.Bytes()}
	},
}

// TestTablesChangeNothing applies the same entries to a state that writes every change
// through and to one that holds changes back and reuses its results. Ordered reads, clones
// and snapshots are rare, so that changes pile up between them.
func TestTablesChangeNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w, s := &world{s: testState()}, testState()
		limit := rapid.SampledFrom([]int{1, 2, 5, 40, maxPending}).Draw(t, "limit")
		w.s.setPendingLimit(0)
		s.setPendingLimit(limit)
		equal := func(what string, got, want any) {
			if !reflect.DeepEqual(got, want) {
				t.Fatalf("%s with tables: %+v\nwithout: %+v", what, got, want)
			}
		}
		var got Applied
		clones := [][2]*State{}
		for range rapid.IntRange(1, 100).Draw(t, "entries") {
			w.clock += Clock(time.Second)
			e := Entry{Index: s.Index() + 1, Term: 1, Header: Header{Clock: w.clock}}
			for range rapid.IntRange(1, 3).Draw(t, "commands") {
				e.Commands = append(e.Commands, w.command(t))
			}
			want, err := w.s.Apply(e)
			equal("errors", []error{err, s.ApplyInto(&got, e)}, []error{nil, nil})
			for i := range reflect.TypeFor[Applied]().NumField() {
				same(t, e.Commands[0], "applied", reflect.ValueOf(got).Field(i).Interface(), reflect.ValueOf(want).Field(i).Interface())
			}
			equal("lookups", lookups(s), lookups(w.s))
			switch n := rapid.IntRange(0, 60).Draw(t, "read") - 20; {
			case n >= 0 && n < len(orderedReads):
				equal("ordered read", orderedReads[n](s), orderedReads[n](w.s))
			case n == 10 || n == 11:
				clones = append(clones, [2]*State{s.Clone(), reload(t, w.s)})
			case n == 12:
				s = reload(t, s)
				s.setPendingLimit(limit)
			}
		}
		for _, pair := range append(clones, [2]*State{s, w.s}) {
			for _, read := range orderedReads {
				equal("clone", read(pair[0]), read(pair[1]))
			}
			equal("check", pair[0].Check(), nil)
		}
	})
}

// The gain of the tables is lost if anything on the path of a pair reads in order.
func TestShortGrantsReachNoTree(t *testing.T) {
	s := heldLocks(t, 100)
	pairs(t, s, 10)()
	for name, pending := range map[string]int{"locks": len(s.locks.pending), "grants": len(s.grants.pending), "grantsBySess": len(s.grantsBySess.pending)} {
		if pending != 100 {
			t.Errorf("%s has %d pending changes, want the 100 held locks", name, pending)
		}
	}
}

func TestTableIsBypassedWhileItemsStay(t *testing.T) {
	const limit = 8
	s := testState()
	s.setPendingLimit(limit)
	for i := range uint64(17*limit + 1) {
		s.grants.ReplaceOrInsert(grantEntry{i, newGrant(Grant{}, grantRules{})})
		if pending, bypassed := len(s.grants.pending), i >= limit && i < 17*limit; (pending == 0) != bypassed {
			t.Fatalf("%d pending changes after %d insertions", pending, i+1)
		}
	}
}

func TestAscendingGrantsFillTheirNodes(t *testing.T) {
	g := newGrant(Grant{}, grantRules{})
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	retained := func(limit int) float64 {
		s := testState()
		s.setPendingLimit(limit)
		before := heap()
		for i := range uint64(50 * maxPending) {
			s.grants.Insert(grantEntry{i, g})
		}
		defer runtime.KeepAlive(s)
		return heap() - before
	}
	if through, held := retained(0), retained(maxPending); held > 0.7*through {
		t.Errorf("%.0f bytes with the table and %.0f without, want little more than half", held, through)
	}
}

// For the race detector: an ordered read of a clone writes nothing.
func TestCloneIsReadConcurrently(t *testing.T) {
	s := heldLocks(t, 100)
	run, clone := pairs(t, s, 10), s.Clone()
	want := s.Hash()
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			if clone.Hash() != want || clone.Check() != nil {
				t.Error("the clone changed")
			}
		})
	}
	run()
	readers.Wait()
}
