package workload

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"holdfast/fence"
	"holdfast/internal/sim/random"
	"holdfast/internal/sim/spec"
	"holdfast/internal/sim/world"
	"holdfast/internal/state/core"
)

// A Lock has the options with which clients acquire it, and a resource for each slot.
type Lock struct {
	Name        string
	Shares      bool
	Limit       uint32
	OtherLimit  uint32 // which some requests have instead, or 0
	Delay       time.Duration
	OncePer     time.Duration
	RetryFailed bool
	MaxHold     time.Duration
	Job         bool // most requests name a key
	Slots       []*Resource
	// Active is the domain that its gate accepts. If returning is set, the next holder moves the
	// gate back from a copy.
	Active    fence.Domain
	returning bool
}

// drawLock returns a lock with random options.
func (w *Workload) drawLock(i int, r *rand.Rand) *Lock {
	l := &Lock{Name: fmt.Sprint("lock/", i), Active: world.Domain}
	switch r.IntN(8) {
	case 0, 1:
		l.Shares = true
	case 2:
		l.Limit = uint32(2 + r.IntN(3))
	case 3:
		l.OncePer, l.RetryFailed = w.TTL, r.IntN(2) == 0
	}
	if r.IntN(4) == 0 {
		l.Delay = random.Between(r, 100*time.Millisecond, 2*w.TTL)
	}
	if r.IntN(4) == 0 {
		l.MaxHold = random.Between(r, w.TTL/2, 3*w.TTL)
	}
	if w.Scheduled {
		l = &Lock{Name: l.Name, Active: l.Active}
	}
	if l.Job = w.Jobs && i%3 != 2; l.Job {
		l.Shares, l.Limit, l.OncePer, l.RetryFailed = false, 0, 0, false
	}
	if w.TwoLimits && w.Release >= core.LimitsVersion && l.Limit > 1 {
		l.OtherLimit = l.Limit + 1
	}
	for slot := range max(l.Limit, l.OtherLimit, 1) {
		l.Slots = append(l.Slots, &Resource{Process: w.NewProcess(fmt.Sprintf("%s.%d", l.Name, slot), true), w: w, lock: l, slot: slot})
	}
	return l
}

// A Resource is what a lock protects. Its gate applies the rules of package fence, and checks a
// token and then writes or raises the mark, in one guarded step.
type Resource struct {
	world.Process
	w       *Workload
	lock    *Lock
	slot    uint32
	Marks   []fence.Token // the highest of each domain
	Version int
	Written fence.Token // of the latest accepted write
	// Blocked is set while a writer is paused inside the guarded step.
	Blocked bool
	Waiting []Access
}

// An Access is one guarded step. admit checks the token and returns the rest of the step.
type Access struct {
	what  world.Traffic
	Since time.Duration // its arrival
	admit func() func()
}

// An effect is the part of a step that follows the check.
type effect func() world.Response

// enter runs a step, or queues it if the gate is blocked. A fault may pause it before or after
// its check.
func (r *Resource) enter(v Access) {
	if r.Blocked {
		r.Waiting = append(r.Waiting, v)
		return
	}
	long := time.Duration(0)
	if v.what == world.GateWrites && !r.w.Healed {
		long = takePause(&r.w.writePauses)
	}
	switch {
	case long == 0:
		v.admit()()
	case r.w.Net.Rng.IntN(2) == 0:
		r.w.LogFault(spec.HoldWrite, "before %s for %v", r.Name, long)
		v.what = world.OtherTraffic // pause it only once
		r.w.After(long, func() {
			v.Since = r.w.Now
			r.enter(v)
		})
	default:
		r.w.LogFault(spec.HoldWrite, "inside %s for %v", r.Name, long)
		r.block(v, long)
	}
}

// block pauses a step after its check, which keeps all others waiting.
func (r *Resource) block(v Access, long time.Duration) {
	r.Blocked = true
	does := v.admit()
	end := r.w.Now + long
	long = min(long, r.w.TTL/2) // then the resource aborts the step
	r.w.UndoAfter(long, func() {
		if r.w.Now >= end || r.w.Healed {
			does()
		} else {
			r.w.Logf("%s: the paused writer is disconnected", r.Name)
		}
		r.Blocked = false
		waiting := r.Waiting
		r.Waiting = nil
		for _, next := range waiting {
			r.w.Hooks.Waited(r, next)
			next.what = world.OtherTraffic
			r.enter(next)
		}
	})
}

// Mark returns the highest token of a domain that the gate has seen.
func (r *Resource) Mark(d fence.Domain) fence.Token {
	for _, t := range r.Marks {
		if t.Domain == d {
			return t
		}
	}
	return fence.Token{}
}

// raise makes a token the mark of its domain, and leaves the others.
func (r *Resource) raise(t fence.Token) {
	r.Marks = slices.DeleteFunc(r.Marks, func(old fence.Token) bool { return old.Domain == t.Domain })
	r.Marks = append(r.Marks, t)
}

func (l *Lock) guard() fence.Guard {
	return fence.Guard{Gate: l.Name, Lock: l.Name, Slots: uint32(len(l.Slots)), Shared: l.Shares}
}

// offer presents a token to the gate, through its text form.
func (r *Resource) offer(shown fence.Token, use fence.Use) error {
	t, err := fence.ParseToken(shown.String())
	if err != nil {
		return err
	}
	v, err := fence.Judge(r.lock.guard(), r.lock.Active, r.Mark(t.Domain), t, use)
	if v == fence.Raise {
		r.raise(t)
	}
	return err
}

// arm raises the mark for a holder, and reads.
func (r *Resource) arm(h *Grant) effect {
	if r.lock.returning {
		r.lock.moveBack(h)
	}
	if err := r.offer(h.Token, fence.ToArm); err != nil {
		r.w.Logf("%s: arm refused: %v", r.Name, err)
		r.w.Hooks.Refused(r, h)
		return respond(world.Response{Retry: true})
	}
	r.w.Hooks.Armed(r, h)
	return respond(world.Response{Version: r.Version})
}

// respond is the effect of a step that is already decided.
func respond(a world.Response) effect { return func() world.Response { return a } }

// write is the guarded step of a holder that has read version base. A shared holder only reads.
func (r *Resource) write(h *Grant, base int) effect {
	if err := r.offer(h.Token, fence.ToWrite); err != nil {
		r.w.Logf("%s: write refused: %v", r.Name, err)
		r.w.Hooks.Refused(r, h)
		return respond(world.Response{Retry: true})
	}
	return func() world.Response {
		if h.Token.Mode == fence.Exclusive {
			r.commit(h, base)
			r.w.Logf("%s: version %d by token %d of %s", r.Name, r.Version, h.Token.Number, h.Session.Client.Name)
		}
		return world.Response{Version: r.Version}
	}
}

func (r *Resource) commit(h *Grant, base int) {
	r.w.Hooks.Writing(r, h, base)
	r.Written = h.Token
	r.Version++
}
