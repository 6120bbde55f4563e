//go:build integration && linux

package conformance

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
)

func shuffled(names []string) []string {
	names = slices.Clone(names)
	rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names
}

// setOrder: a set that waits for one name holds exactly the names before it in the vector
// file. If it gives up, it holds nothing.
func setOrder(s *stage) {
	var names []string
	for _, name := range readVectors(s.T).Names {
		if len(name) < 100 {
			names = append(names, s.lock+"/"+name)
		}
	}
	a := s.start(longTTL)
	anchor := a.anchor()
	holds := func(want []string) {
		s.Helper()
		want = slices.Sorted(slices.Values(append(slices.Clone(want), anchor.lock)))
		s.until("the set to hold the names before the busy one", func() bool {
			var held []string
			for _, session := range s.sessions(a.label) {
				held = append(held, session.Holds...)
			}
			slices.Sort(held)
			return slices.Equal(held, want)
		})
	}
	// In UTF-16, the last two names would sort before the two that precede them.
	for _, busy := range []int{1, len(names) / 2, len(names) - 3, len(names) - 1} {
		holder := s.rivalBegins(names[busy]).granted()
		r := a.queue(command{Lock: names[busy], Locks: shuffled(names), Abandonable: true})
		holds(names[:busy])
		r.abandon()
		r.fails("Abandoned")
		holds(nil)
		holder.release()
	}
	order := append(shuffled(names), names[0]) // a duplicate is merged
	set := a.hold(command{Locks: order})
	for i, name := range order {
		if set.tokens[i].Lock != name {
			s.Errorf("the token of %q is %v", name, set.tokens[i])
		}
	}
	holds(names)
	set.release()
	anchor.release()
}

// TestLockSetsDoNotDeadlock has all languages take random sets of the same few names,
// which sort differently by UTF-8 bytes and by UTF-16 units.
func TestLockSetsDoNotDeadlock(t *testing.T) {
	names := []string{"set/z", "set/ü", "set/鍵", "set/\uFF5E", "set/\U0001F600"}
	var holders sync.Map // by name
	var unfinished, waited atomic.Int32
	unfinished.Store(int32(len(languages)))
	together(t, languages, shared, longTTL, func(a *actor) {
		s := a.s
		finished := sync.OnceFunc(func() { unfinished.Add(-1) })
		defer finished()
		for round := 1; unfinished.Load() > 0; round++ {
			locks := shuffled(names)[:2+rand.N(3)]
			if _, busy := holders.Load(locks[0]); busy {
				waited.Add(1)
			}
			set := a.hold(command{Locks: locks})
			for _, name := range locks {
				if other, held := holders.LoadOrStore(name, a.label); held {
					s.Errorf("%s was granted %q while %s held it", a.label, name, other)
				}
			}
			s.get(locks[0]) // takes a round trip, during which the others ask
			for _, name := range locks {
				holders.Delete(name)
			}
			set.release()
			if round >= 25 && waited.Load() >= 10 {
				finished()
			}
			check(s, s.ctx.Err())
		}
	})
}
