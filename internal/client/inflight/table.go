// Package inflight has the containers in which a client keeps its calls in progress.
// In a steady state they neither hash nor allocate. Their zero values are ready for use,
// and none is safe for concurrent use.
package inflight

import (
	"maps"
	"slices"
)

// A Table maps non-zero IDs to values. It is fastest if the IDs come from a counter and
// most are removed soon: the low bits of an ID select a slot, and the whole ID tells
// the slot's occupant from its predecessors.
type Table[V any] struct {
	slots    []slot[V]    // its length is 0 or a power of two
	overflow map[uint64]V // entries whose slot was needed by a later one
	len      int
}

type slot[V any] struct {
	id    uint64 // 0 if the slot is free
	value V
}

func (t *Table[V]) slotOf(id uint64) *slot[V] { return &t.slots[id&uint64(len(t.slots)-1)] }

// Len returns the number of entries.
func (t *Table[V]) Len() int { return t.len }

// Get returns the value of an ID.
func (t *Table[V]) Get(id uint64) (v V, ok bool) {
	if t.len == 0 || id == 0 {
		return v, false
	}
	if s := t.slotOf(id); s.id == id {
		return s.value, true
	}
	v, ok = t.overflow[id]
	return v, ok
}

// Put adds or replaces an entry.
func (t *Table[V]) Put(id uint64, v V) {
	if len(t.overflow) > 0 {
		t.Delete(id)
	}
	if len(t.slots) == 0 || t.slotOf(id).id != 0 && 2*t.len > len(t.slots) {
		t.grow()
	}
	s := t.slotOf(id)
	if s.id != id {
		t.len++
		if s.id != 0 {
			if t.overflow == nil {
				t.overflow = make(map[uint64]V)
			}
			t.overflow[s.id] = s.value
		}
	}
	s.id, s.value = id, v
}

func (t *Table[V]) grow() {
	old := t.slots
	t.slots = make([]slot[V], max(2*len(old), 1))
	for _, s := range old {
		if s.id != 0 {
			*t.slotOf(s.id) = s
		}
	}
}

// Delete removes an entry, if there is one.
func (t *Table[V]) Delete(id uint64) {
	if t.len == 0 || id == 0 {
		return
	}
	if s := t.slotOf(id); s.id == id {
		*s = slot[V]{}
		t.len--
	} else if _, ok := t.overflow[id]; ok {
		delete(t.overflow, id)
		t.len--
	}
}

// Values returns the values in the order of their IDs.
func (t *Table[V]) Values() []V {
	ids := slices.Collect(maps.Keys(t.overflow))
	for _, s := range t.slots {
		if s.id != 0 {
			ids = append(ids, s.id)
		}
	}
	slices.Sort(ids)
	values := make([]V, len(ids))
	for i, id := range ids {
		values[i], _ = t.Get(id)
	}
	return values
}

// Clone returns a shallow copy.
func (t *Table[V]) Clone() Table[V] {
	return Table[V]{slots: slices.Clone(t.slots), overflow: maps.Clone(t.overflow), len: t.len}
}
