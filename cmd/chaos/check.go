package main

import (
	"cmp"
	"fmt"
	"slices"
)

// An entry is one write as the resource holds it.
type entry struct {
	version int64
	number  uint64
	name    string // of the write
}

// evidence is all that the judgement is made from.
type evidence struct {
	history *history
	// ledgers are the writes of each resource, in the order in which it took
	// them. What else was wrong when they were read back stands in problems.
	ledgers  map[string][]entry
	problems []string
	// events are those that a watcher was told, in their order; nil if it
	// missed some.
	events []grantEvent

	// grantOf has the number of each grant, as far as it is known.
	grantOf map[*hold]uint64
}

// A judge collects what is wrong.
type judge struct {
	violations []violation
	undecided  []string
}

// A violation is one thing that must not be.
type violation struct{ check, what string }

func (j *judge) object(check, format string, args ...any) {
	j.violations = append(j.violations, violation{check, fmt.Sprintf(format, args...)})
}

// judgeAll runs every check but that of linearizability, which takes its time.
func (e *evidence) judgeAll(j *judge) {
	e.grantsAreKnown(j)
	e.tokensRise(j)
	e.believers(j)
	e.permitsAreLimited(j)
	e.readers(j)
	e.ledgersHold(j)
	e.revokedAreStopped(j)
	e.lawfulAreNotRefused(j)
	for _, p := range e.problems {
		j.object("ledger", "%s", p)
	}
}

// grantsAreKnown checks that each grant that a client was told is one of which
// the service told its watcher, and that each of those was asked for, once in a
// session. (A try whose session ends before it is confirmed there is begun anew
// in another one; then its client may be told of the last grant, and of no other.)
func (e *evidence) grantsAreKnown(j *judge) {
	e.grantOf = map[*hold]uint64{}
	if e.events == nil {
		j.undecided = append(j.undecided, "whether the watcher saw every grant: it missed some events")
		for _, o := range e.history.holds {
			if o.granted != 0 && !o.shared {
				e.grantOf[o] = o.number // only a reader's token has another number than its grant
			}
		}
		return
	}
	last := map[*hold]grantEvent{}
	for _, ev := range e.events {
		if ev.kind != eventGranted {
			continue
		}
		o := e.history.byOp[ev.op]
		if o == nil {
			j.object("grants", "the watcher saw grant %d to %q, which no client requested", ev.grant, ev.op)
			continue
		}
		if last[o].session == ev.session {
			j.object("grants", "%s made one request but got grants %d and %d", o.op, last[o].grant, ev.grant)
		}
		last[o], e.grantOf[o] = ev, ev.grant
		if o.lock != ev.lock || o.shared != ev.shared {
			j.object("grants", "%s requested %s (shared: %v), but the watcher saw %+v", o.op, o.lock, o.shared, ev)
		}
	}
	for _, o := range e.history.holds {
		if ev := last[o]; o.granted != 0 && (ev.grant == 0 || o.number != ev.number || o.slot != ev.slot) {
			j.object("grants", "%s was granted %s with number %d (slot %d), but the watcher saw %+v", o.op, o.lock, o.number, o.slot, ev)
		}
	}
}

// tokensRise checks that each number was granted once, and that a try that
// began after another had its grant gets a higher one. That holds across locks.
func (e *evidence) tokensRise(j *judge) {
	byNumber := map[uint64]*hold{}
	var asked, granted []*hold
	for _, o := range e.history.holds {
		n := e.grantOf[o]
		if o.granted == 0 || n == 0 {
			continue
		}
		if other := byNumber[n]; other != nil {
			j.object("tokens rise", "number %d was granted twice: %s and %s", n, other.op, o.op)
		}
		byNumber[n] = o
		asked, granted = append(asked, o), append(granted, o)
	}
	slices.SortFunc(asked, func(a, b *hold) int { return cmp.Compare(a.asked, b.asked) })
	slices.SortFunc(granted, func(a, b *hold) int { return cmp.Compare(a.granted, b.granted) })
	var highest *hold
	next := 0
	for _, o := range asked {
		for next < len(granted) && granted[next].granted < o.asked {
			if highest == nil || e.grantOf[granted[next]] > e.grantOf[highest] {
				highest = granted[next]
			}
			next++
		}
		if highest != nil && e.grantOf[o] < e.grantOf[highest] { // an equal number was judged above
			j.object("tokens rise", "%s asked after %s had grant %d, and got %d", o.op, highest.op, e.grantOf[highest], e.grantOf[o])
		}
	}
}

// entitled is how long a client was entitled to believe that it holds: from the
// grant to the last deadline that it noted, or to its release. Only a revoke at
// once may break that promise; a polite one waits for the holder, or for its
// deadline. Who was granted nothing was never entitled.
func (e *evidence) entitled(o *hold) (from, to int64) {
	if o.granted == 0 {
		return 0, 0
	}
	to = o.until
	if o.release != 0 {
		to = min(to, o.release)
	}
	if e.grantOf[o] == 0 {
		return o.granted, o.granted // it is not known who revoked it
	}
	for _, v := range e.history.byGrant[grantID{o.lock, e.grantOf[o]}] {
		if v.now {
			to = min(to, v.asked)
		}
	}
	return o.granted, to
}

// beside reports whether two may hold one lock at the same time: readers of one
// generation, which have one number, and who has different permits.
func beside(a, b *hold) bool {
	if permits(a.lock) > 1 {
		return a.slot != b.slot
	}
	return a.shared && b.shared && a.number == b.number
}

// believers checks that no two clients were entitled to believe in the same
// lock at the same instant, unless they may hold it side by side. The clocks
// are one, so nothing excuses that.
func (e *evidence) believers(j *judge) {
	byLock := map[string][]*hold{}
	told, entitled := 0, 0
	for _, o := range e.history.holds {
		if o.granted != 0 {
			told++
		}
		if from, to := e.entitled(o); to > from {
			entitled++
			byLock[o.lock] = append(byLock[o.lock], o)
		}
	}
	if entitled < told/2 {
		j.object("harness", "of %d grants only %d arrived before their deadline: the deadlines are implausible", told, entitled)
	}
	for lock, all := range byLock {
		slices.SortFunc(all, func(a, b *hold) int { return cmp.Compare(a.granted, b.granted) })
		var now []*hold // who is entitled when the next one begins
		for _, o := range all {
			now = slices.DeleteFunc(now, func(a *hold) bool { _, to := e.entitled(a); return to <= o.granted })
			for _, a := range now {
				if _, until := e.entitled(a); !beside(a, o) {
					j.object("overlapping leases", "%s: %s (number %d) was granted %.1f ms before the deadline of %s (number %d)",
						lock, o.op, o.number, float64(until-o.granted)/1e6, a.op, a.number)
				}
			}
			now = append(now, o)
		}
	}
}

// permitsAreLimited checks that a lock has no more permits than its limit. A gate refuses to be
// armed for a further slot, so its client would note no grant, but a read of the lock shows it.
func (e *evidence) permitsAreLimited(j *judge) {
	for _, o := range e.history.holds {
		if o.slot >= permits(o.lock) {
			j.object("too many permits", "%s: %s was granted slot %d, and the limit is %d", o.lock, o.op, o.slot, permits(o.lock))
		}
	}
	for _, r := range e.history.reads {
		if !isShared(r.lock) && len(r.holders) > int(permits(r.lock)) {
			j.object("too many permits", "%s: %s saw the holders %v, and the limit is %d", r.lock, r.task, r.holders, permits(r.lock))
		}
	}
}

// readers checks that nothing was written while somebody was entitled to read.
func (e *evidence) readers(j *judge) {
	for _, o := range e.history.holds {
		_, to := e.entitled(o)
		for i, s := range o.saw {
			if i > 0 && s.at <= to && s.version != o.saw[0].version {
				j.object("readers", "%s: %s saw version %d and then %d while holding a shared lock", o.lock, o.op, o.saw[0].version, s.version)
			}
		}
	}
}
