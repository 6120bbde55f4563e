package check

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"holdfast/internal/sim/spec"
	"holdfast/internal/sim/workload"
	"holdfast/internal/sim/world"
	"holdfast/internal/state/core"
)

// maxSearchSteps is when a search gives up as undecided. It counts steps rather than time, so
// that a seed has the same result on every machine.
const maxSearchSteps = 300_000

// forever is the return time of a call without a response.
const forever = time.Duration(math.MaxInt64)

// A history is what clients saw of all locks.
type history struct {
	grants       map[uint64]*grantRecord
	order        []uint64 // of grants in the log
	asked        map[requestID]time.Duration
	observations []observation
	from         time.Duration // the latest restore; earlier calls are ignored
}

// A grantRecord bounds a grant in time. It begins between the call and the first evidence of it:
// a response, or a member applying it. It ends between the time at which its client may have
// stopped relying on it and the first evidence of the end. A grant that no client received may
// end at any time after the call.
type grantRecord struct {
	number, token          uint64
	lock                   string
	slot                   uint32
	shared                 bool
	limit                  int
	asked, seen            time.Duration
	earliestEnd, latestEnd time.Duration // forever if there is none
	known                  bool          // its client received it
	exempt                 bool          // from the lease guarantee
}

// An observation is a read, or a try-acquire that found the lock taken.
type observation struct {
	lock     string
	from, to time.Duration
	busy     bool
	limit    int      // of holders, at which a try is refused
	holders  []uint64 // of a read
}

func newHistory() history {
	return history{grants: map[uint64]*grantRecord{}, asked: map[requestID]time.Duration{}}
}

func (t *history) requested(at requestID, now time.Duration) { t.asked[at] = now }

// logged records a grant in the log, which its client may never receive.
func (t *history) logged(e core.Event, by requestID, limit int, now time.Duration) {
	asked := t.asked[by]
	t.order = append(t.order, e.Grant)
	t.grants[e.Grant] = &grantRecord{
		number: e.Grant, token: e.Token, lock: e.Lock, slot: e.Slot, shared: e.Shared, limit: limit,
		asked: asked, seen: now, earliestEnd: asked, latestEnd: forever,
	}
}

// received records that a client got its grant, which then lasts until the client gives it up.
func (t *history) received(number uint64, now time.Duration, outside bool) {
	if g := t.grants[number]; g != nil && !g.known {
		g.known, g.seen = true, min(g.seen, now)
		if !outside && !g.exempt {
			g.earliestEnd = forever
		}
	}
}

// mayEnd records that a grant may end from a time on.
func (t *history) mayEnd(number uint64, at time.Duration) {
	if g := t.grants[number]; g != nil {
		g.earliestEnd = min(g.earliestEnd, at)
	}
}

// hasEnded records evidence that a grant has ended.
func (t *history) hasEnded(number uint64, at time.Duration) {
	if g := t.grants[number]; g != nil {
		g.latestEnd = min(g.latestEnd, at)
	}
}

// stopped records that a client no longer relies on a grant. If the client was paused,
// that began at its deadline. Its clock's rate may have changed since, so the
// estimate errs on the early side.
func (ck *Checker) stopped(h *workload.Grant) {
	late := max(0, h.Session.Client.Now()-h.Session.Machine.Deadline())
	ck.history.mayEnd(h.Number, max(0, ck.w.Now-late*3/2))
}

// checkHistories checks each lock's history for linearizability.
func (ck *Checker) checkHistories() {
	for _, l := range ck.w.Locks {
		ops := ck.history.operations(l.Name)
		if len(ops) == 0 {
			continue
		}
		ck.Counts.Histories++
		ck.Counts.Operations += len(ops)
		switch verdict := search(ops); verdict {
		case porcupine.Unknown:
			ck.Counts.Undecided++
			ck.w.Logf("undecided: the history of %s, %d operations", l.Name, len(ops))
		case porcupine.Illegal:
			ck.Violate(spec.NotLinear, "the history of %s is not linearizable (%d operations)", l.Name, len(ops))
		}
	}
}

func (t *history) operations(lock string) (ops []porcupine.Operation) {
	for _, n := range t.order {
		g := t.grants[n]
		if g.lock != lock || g.asked < t.from {
			continue
		}
		ops = append(ops, porcupine.Operation{Input: grantOp{g}, Call: int64(g.asked), Return: int64(max(g.seen, g.asked))})
		if g.earliestEnd != forever {
			ops = append(ops, porcupine.Operation{Input: endOp{g}, Call: int64(g.earliestEnd), Return: int64(max(g.latestEnd, g.earliestEnd))})
		}
	}
	for i := range t.observations {
		if l := &t.observations[i]; l.lock == lock && l.from >= t.from {
			ops = append(ops, porcupine.Operation{Input: l, Call: int64(l.from), Return: int64(l.to)})
		}
	}
	return ops
}

type (
	grantOp struct{ g *grantRecord }
	endOp   struct{ g *grantRecord }
)

// search looks for an order of the operations that a sequential lock allows.
func search(ops []porcupine.Operation) porcupine.CheckResult {
	steps, seed := 0, maphash.MakeSeed()
	records, before := indexGrants(ops)
	model := porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, input, _ any) (bool, any) {
			if steps++; steps > maxSearchSteps {
				return false, state
			}
			next, ok := step(records, before, state.(string), input)
			return ok, next
		},
		Hash: func(state any) uint64 { return maphash.String(seed, state.(string)) },
	}
	fits := porcupine.CheckOperations(model, ops)
	switch {
	case fits:
		return porcupine.Ok
	case steps > maxSearchSteps:
		return porcupine.Unknown
	}
	return porcupine.Illegal
}

// indexGrants returns the grants of a history by number, and the predecessor of each.
func indexGrants(ops []porcupine.Operation) (records map[uint64]*grantRecord, before map[uint64]uint64) {
	records, before = map[uint64]*grantRecord{}, map[uint64]uint64{}
	var numbers []uint64
	for _, o := range ops {
		if g, ok := o.Input.(grantOp); ok {
			records[g.g.number] = g.g
			numbers = append(numbers, g.g.number)
		}
	}
	slices.Sort(numbers)
	for i, n := range numbers[min(1, len(numbers)):] {
		before[n] = numbers[i]
	}
	return records, before
}

// step is the sequential model. Its state is a string: the highest grant number, then those of
// the holders. Grants happen in the order of their numbers.
func step(records map[uint64]*grantRecord, before map[uint64]uint64, state string, input any) (next string, ok bool) {
	last, holders := unpack(state)
	switch x := input.(type) {
	case grantOp:
		g := x.g
		if before[g.number] != last || !g.fits(records, holders) {
			return state, false
		}
		return pack(g.number, append(holders, g.number)), true
	case endOp:
		i := slices.Index(holders, x.g.number)
		if i < 0 {
			return state, false
		}
		return pack(last, slices.Delete(holders, i, i+1)), true
	case *observation:
		if x.busy {
			return state, len(holders) >= max(1, x.limit)
		}
		return state, slices.Equal(holders, x.holders)
	}
	panic(fmt.Sprintf("sim: operation %T", input))
}

// fits reports whether a grant is compatible with the holders.
func (g *grantRecord) fits(records map[uint64]*grantRecord, holders []uint64) bool {
	for _, n := range holders {
		o := records[n]
		beside := g.shared && o.shared && g.token == o.token
		if g.limit > 1 {
			beside = g.slot != o.slot && g.limit == o.limit
		}
		if !beside {
			return false
		}
	}
	return len(holders) < g.limit || g.shared
}

func pack(last uint64, holders []uint64) string {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 8+8*len(holders)), last)
	for _, n := range holders {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return string(b)
}

func unpack(state string) (last uint64, holders []uint64) {
	b := []byte(state)
	if len(b) == 0 {
		return 0, nil
	}
	last = binary.BigEndian.Uint64(b)
	for b = b[8:]; len(b) > 0; b = b[8:] {
		holders = append(holders, binary.BigEndian.Uint64(b))
	}
	return last, holders
}

func (ck *Checker) lockRead(l *workload.Lock, v core.LockView, from time.Duration) {
	if v.HolderCount != len(v.Holders) {
		return // the list is truncated
	}
	ck.Counts.Reads++
	k := observation{lock: l.Name, from: from, to: ck.w.Now}
	for _, h := range v.Holders {
		k.holders = append(k.holders, h.Number)
	}
	slices.Sort(k.holders)
	ck.history.observations = append(ck.history.observations, k)
}

// declined records a try-acquire that found its lock taken. It ignores locks that can be closed,
// for which a refusal does not imply a holder.
func (ck *Checker) declined(q *workload.Request, a *world.Response) {
	if q == nil || a == nil || a.Result.Refusal == nil || q.Session.Cloned {
		return // a clone may get the response to its twin's request of the same ID
	}
	reason, l := a.Result.Refusal.Reason, q.Lock
	if reason != core.Busy && reason != core.HeldByYou || l.Delay > 0 || l.OncePer > 0 {
		return
	}
	ck.Counts.Busy++
	limit := int(max(l.Limit, 1))
	if l.OtherLimit != 0 {
		limit = 1 // a waiter with another limit keeps a try from the free permits
	}
	ck.history.observations = append(ck.history.observations, observation{lock: l.Name, from: q.AskedAt, to: ck.w.Now, busy: true, limit: limit})
}
