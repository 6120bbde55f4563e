package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"holdfast/fence"
	"holdfast/internal/planted"
)

// A lockPlan is one lock of a world: how it is asked for, and what it protects.
type lockPlan struct {
	name        string
	shares      bool
	limit       uint32
	delay       time.Duration
	oncePer     time.Duration
	retryFailed bool
	maxHold     time.Duration
	slots       []*resource
	// active is the domain that its gate accepts; back says that the gate is to
	// return to the service's own (see drill).
	active fence.Domain
	back   bool
}

// drawLock draws what kind of lock one is.
func (w *workload) drawLock(i int, r *rand.Rand) *lockPlan {
	l := &lockPlan{name: fmt.Sprint("lock/", i), active: domain}
	switch r.IntN(8) {
	case 0, 1:
		l.shares = true
	case 2:
		l.limit = uint32(2 + r.IntN(3))
	case 3:
		l.oncePer, l.retryFailed = w.TTL, r.IntN(2) == 0
	}
	if r.IntN(4) == 0 {
		l.delay = between(r, 100*time.Millisecond, 2*w.TTL)
	}
	if r.IntN(4) == 0 {
		l.maxHold = between(r, w.TTL/2, 3*w.TTL)
	}
	for slot := range max(l.limit, 1) {
		l.slots = append(l.slots, &resource{process: w.newProcess(fmt.Sprintf("%s.%d", l.name, slot), true), w: w, lock: l, slot: slot})
	}
	return l
}

// A resource is what a lock protects, with its gate: the rules are package
// fence's, and check, write and raise are one step.
type resource struct {
	process
	w       *workload
	lock    *lockPlan
	slot    uint32
	marks   []fence.Token // the highest of each domain
	version int
	written fence.Token // of the latest accepted write
	// held: somebody stands still inside the guarded step, and all others wait
	// at the door.
	held    bool
	waiting []visit
}

// A visit is what somebody does at a resource, in one step: admit is the gate's
// verdict, and what it returns is done behind the door.
type visit struct {
	what  exchange
	since time.Duration // when it came
	admit func() func()
}

// rest is what follows from a verdict, and the answer.
type rest func() answer

// enter does something at the resource: at once, unless somebody stands still
// in the guarded step. What a fault holds up waits before the step, or inside
// it, where it holds the door.
func (r *resource) enter(v visit) {
	if r.held && !(v.what == armings && planted.On("E1-arm-past-a-write")) {
		r.waiting = append(r.waiting, v)
		return
	}
	long := time.Duration(0)
	if v.what == writes && !r.w.calm {
		long = takeStop(&r.w.stepHolds)
	}
	switch {
	case long == 0:
		v.admit()()
	case r.w.net.rng.IntN(2) == 0:
		r.w.inject(HoldWrite, "before %s for %v", r.name, long)
		v.what = anyExchange // it is held up once
		r.w.after(long, func() {
			v.since = r.w.now
			r.enter(v)
		})
	default:
		r.w.inject(HoldWrite, "inside %s for %v", r.name, long)
		r.hold(v, long)
	}
}

// hold lets somebody stand still behind the door.
func (r *resource) hold(v visit, long time.Duration) {
	r.held = true
	does, end := v.admit(), r.w.now+long
	if !planted.On("E5-door-held") {
		long = min(long, r.w.TTL/2) // then the resource aborts the step
	}
	r.w.lasts(long, func() {
		if r.w.now >= end || r.w.calm {
			does()
		} else {
			r.w.say("%s: the paused writer is disconnected", r.name)
		}
		r.held = false
		waiting := r.waiting
		r.waiting = nil
		for _, next := range waiting {
			r.w.hooks.Waited(r, next)
			next.what = anyExchange
			r.enter(next)
		}
	})
}

// mark is the highest token of a domain that the gate has seen.
func (r *resource) mark(d fence.Domain) fence.Token {
	for _, t := range r.marks {
		if t.Domain == d {
			return t
		}
	}
	return fence.Token{}
}

// raise makes a token the mark of its domain, and leaves the others.
func (r *resource) raise(t fence.Token) {
	r.marks = slices.DeleteFunc(r.marks, func(old fence.Token) bool { return old.Domain == t.Domain })
	r.marks = append(r.marks, t)
}

// guard says what a lock's gate is for.
func (l *lockPlan) guard() fence.Guard {
	return fence.Guard{Gate: l.name, Lock: l.name, Slots: uint32(len(l.slots)), Shared: l.shares}
}

// offer shows a token to the gate, as text.
func (r *resource) offer(shown fence.Token, use fence.Use) error {
	t, err := fence.ParseToken(shown.String())
	if planted.On("A3-bare-number") {
		t, err = r.readBare(shown.String()), nil
	}
	if err != nil {
		return err
	}
	if planted.On("E2-no-gate") {
		r.raise(t)
		return nil
	}
	v, err := fence.Judge(r.lock.guard(), r.lock.active, r.mark(t.Domain), t, use)
	if v == fence.Raise {
		r.raise(t)
	}
	return err
}

// arm raises the mark for a holder, and reads.
func (r *resource) arm(h *hold) rest {
	if r.lock.back {
		r.lock.moveBack(h)
	}
	if planted.On("E3-not-armed") {
		return told(answer{version: r.version})
	}
	if err := r.offer(h.token, fence.ToArm); err != nil {
		r.w.say("%s: arm refused: %v", r.name, err)
		r.w.hooks.Refused(r, h)
		return told(answer{retry: true})
	}
	r.w.hooks.Armed(r, h)
	return told(answer{version: r.version})
}

// told is the rest of what is decided already.
func told(a answer) rest { return func() answer { return a } }

// write is the guarded step, decided on when the resource had the version base.
// A shared holder only looks.
func (r *resource) write(h *hold, base int) rest {
	if err := r.offer(h.token, fence.ToWrite); err != nil {
		r.w.say("%s: write refused: %v", r.name, err)
		r.w.hooks.Refused(r, h)
		return told(answer{retry: true})
	}
	if planted.On("E1-check-then-write") {
		return func() answer { return r.writeLater(h, base) }
	}
	return func() answer {
		if h.token.Mode == fence.Exclusive {
			r.commit(h, base)
			r.w.say("%s: version %d by token %d of %s", r.name, r.version, h.token.Number, h.s.c.name)
		}
		return answer{version: r.version}
	}
}

func (r *resource) commit(h *hold, base int) {
	r.w.hooks.Writing(r, h, base)
	r.written = h.token
	r.version++
}
