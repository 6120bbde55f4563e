package inflight

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestTableBehavesLikeAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var table Table[int]
		model := map[uint64]int{}
		for step := range rapid.IntRange(1, 200).Draw(t, "steps") {
			id := rapid.Uint64Range(0, 40).Draw(t, "id") << rapid.IntRange(0, 2).Draw(t, "shift")
			before, wasHeld := table.Clone(), table.Values()
			if id != 0 && rapid.Bool().Draw(t, "put") {
				table.Put(id, step)
				model[id] = step
			} else {
				table.Delete(id)
				delete(model, id)
			}
			var want []int
			for _, id := range slices.Sorted(maps.Keys(model)) {
				want = append(want, model[id])
			}
			_, held := model[id]
			if v, ok := table.Get(id); v != model[id] || ok != held || table.Len() != len(model) || !slices.Equal(table.Values(), want) {
				t.Fatalf("ID %d has %d, %t, among %v; want %v", id, v, ok, table.Values(), model)
			}
			if !slices.Equal(before.Values(), wasHeld) {
				t.Fatal("a clone changed")
			}
		}
	})
}

func TestLongLivedEntryDoesNotGrowTheTable(t *testing.T) {
	var table Table[int]
	table.Put(1, 7)
	for id := uint64(2); id < 10_000; id++ {
		table.Put(id, 0)
		table.Delete(id)
	}
	if v, _ := table.Get(1); v != 7 || len(table.slots) > 4 {
		t.Errorf("value %d, %d slots", v, len(table.slots))
	}
}

func TestListKeepsItsOrder(t *testing.T) {
	type record struct{ link Link[record] }
	rapid.Check(t, func(t *rapid.T) {
		var list List[record]
		var records [5]record
		var model []*record
		for _, i := range rapid.SliceOf(rapid.IntRange(0, 4)).Draw(t, "records") {
			r := &records[i]
			list.Remove(&r.link)
			if at := slices.Index(model, r); at >= 0 {
				model = slices.Delete(model, at, at+1)
			} else {
				list.Add(&r.link, r)
				model = append(model, r)
			}
		}
		for r := range list.All() {
			if list.Len() != len(model) || r != model[0] || r != list.First() {
				t.Fatalf("wrong record, or %d records instead of %d", list.Len(), len(model))
			}
			list.Remove(&r.link)
			model = model[1:]
		}
		if len(model) > 0 || list.First() != nil {
			t.Fatalf("%d records are missing, or one is left", len(model))
		}
	})
}
