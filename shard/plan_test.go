package shard

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// A model is a lock service and workers that act on arbitrarily old views of it.
type model struct {
	*rand.Rand
	members  []uint64
	draining []uint64   // former members that still hold shards
	holders  []uint64   // by shard
	queues   [][]uint64 // by shard
	views    map[uint64]*assignment
	sessions uint64
	moves    int // grants
}

func (m *model) read() *assignment {
	a := &assignment{members: slices.Clone(m.members)}
	for index, holder := range m.holders {
		a.shards = append(a.shards, shardState{holder: holder, contended: len(m.queues[index]) > 0})
	}
	return a
}

func without(list []uint64, x uint64) []uint64 {
	return slices.DeleteFunc(list, func(y uint64) bool { return x == y })
}

// grant gives a free shard to the head of its queue.
func (m *model) grant(index int) {
	if m.holders[index] == 0 && len(m.queues[index]) > 0 {
		m.holders[index], m.queues[index] = m.queues[index][0], m.queues[index][1:]
		m.moves++
	}
}

func (m *model) release(self uint64, index int) {
	if m.holders[index] == self {
		m.holders[index] = 0
		m.grant(index)
	}
}

// act applies one action, and reports whether it changed anything.
func (m *model) act(self uint64, index int, a action) bool {
	holds, waits := m.holders[index] == self, slices.Contains(m.queues[index], self)
	switch {
	case a == request && !holds && !waits:
		m.queues[index] = append(m.queues[index], self)
		m.grant(index)
	case a == ignore && waits:
		m.queues[index] = without(m.queues[index], self)
	case a == yield && holds:
		m.release(self, index)
	default:
		return false
	}
	return true
}

// step lets one worker read the group, or act on a part of the view that it has.
func (m *model) step() {
	if len(m.draining) > 0 && m.IntN(3) == 0 {
		m.release(m.draining[m.IntN(len(m.draining))], m.IntN(len(m.holders)))
		return
	}
	self := m.members[m.IntN(len(m.members))]
	if m.views[self] == nil || m.IntN(4) == 0 {
		m.views[self] = m.read()
		return
	}
	for index, a := range m.views[self].plan(self) {
		if m.IntN(2) == 0 {
			m.act(self, index, a)
		}
	}
}

// settle runs random steps until no worker would act on a current view.
func (m *model) settle(t *testing.T) {
	for range 200 {
		for range 10 * len(m.members) {
			m.step()
		}
		changed := false
		for _, self := range m.members {
			m.views[self] = m.read()
			for index, a := range m.views[self].plan(self) {
				changed = m.act(self, index, a) || changed
			}
		}
		for _, self := range m.draining {
			for index := range m.holders {
				m.release(self, index)
			}
		}
		if !changed && len(m.draining) == 0 {
			return
		}
		m.draining = nil
	}
	t.Fatalf("no convergence: members %v, holders %v, queues %v", m.members, m.holders, m.queues)
}

// change adds or removes a member, and returns the fewest moves that restore balance.
func (m *model) change() (moves int) {
	if len(m.members) < 2 || len(m.members) < len(m.holders) && m.IntN(2) == 0 {
		m.sessions++
		m.members = append(m.members, m.sessions)
		return len(m.holders) / len(m.members)
	}
	leaver, crashed := m.members[m.IntN(len(m.members))], m.IntN(2) == 0
	m.members, m.draining = without(m.members, leaver), append(m.draining, leaver)
	for index, holder := range m.holders {
		m.queues[index] = without(m.queues[index], leaver)
		if holder == leaver {
			moves++
		}
		if crashed {
			m.release(leaver, index)
		}
	}
	return moves
}

func TestPlanConvergesWithMinimalMoves(t *testing.T) {
	for seed := range uint64(200) {
		m := &model{Rand: rand.New(rand.NewPCG(seed, 0)), views: map[uint64]*assignment{}}
		count := 2 + m.IntN(63)
		m.holders, m.queues = make([]uint64, count), make([][]uint64, count)
		for range 12 {
			m.moves = 0
			want, single := m.change(), m.IntN(3) > 0
			for i := 0; !single && i < 3; i++ {
				for range m.IntN(10) {
					m.step()
				}
				m.change()
			}
			m.settle(t)
			if single && m.moves != want {
				t.Fatalf("seed %d: %d moves after a single change, want %d", seed, m.moves, want)
			}
			loads, total := map[uint64]int{}, 0
			for _, holder := range m.holders {
				loads[holder]++
			}
			for _, member := range m.members {
				if extra := loads[member] - count/len(m.members); extra != 0 && extra != 1 {
					t.Fatalf("seed %d: unbalanced: members %v, holders %v", seed, m.members, m.holders)
				}
				total += loads[member]
			}
			if total != count {
				t.Fatalf("seed %d: members %v hold only %d shards of %v", seed, m.members, total, m.holders)
			}
		}
	}
}

func TestRestDoublesAndResets(t *testing.T) {
	var r rest
	now := time.Now()
	for _, want := range []time.Duration{5, 10, 20, 40, 80, 160, 300, 300} {
		r.start(now, DefaultRest)
		r.start(now.Add(time.Second), DefaultRest) // during the rest
		if got := r.until.Sub(now); got != want*time.Second {
			t.Fatalf("rest of %v, want %v", got, want*time.Second)
		}
		now = r.until.Add(time.Second)
	}
	if r.start(now.Add(maxRest), DefaultRest); r.length != DefaultRest {
		t.Fatalf("rest of %v after a long time without failures, want %v", r.length, DefaultRest)
	}
}

func TestParseLock(t *testing.T) {
	if count, index, ok := parseLock("a/b", Lock("a/b", 64, 7)); !ok || count != 64 || index != 7 {
		t.Errorf("got %d, %d, %v, want shard 7 of 64", count, index, ok)
	}
	for _, lock := range []string{"a/members", "a/64", "a/64/64", "a/64/07", "a/64/-1", "a/64/7/x", "a/eu/64/7", "a/513/0", "64/7", "a/0/0"} {
		if _, _, ok := parseLock("a", lock); ok {
			t.Errorf("%q counts as a shard", lock)
		}
	}
}
