package sim

import (
	"time"

	"holdfast/fence"
	"holdfast/internal/planted"
)

// GateMoved is the situation of a gate that was moved to a copy of the service,
// and back.
const GateMoved Situation = "a gate was moved to another domain, and back"

// drill moves a lock's gate to a copy of the service, as before a real move, and
// after a while back (E4). Meanwhile the gate refuses whoever holds the lock
// here.
func (w *workload) drill(l *lockPlan, there fence.Token, long time.Duration) {
	seen := l.state().Tokens(domain)
	l.slots[there.Slot].enter(visit{since: w.now, admit: func() func() {
		err := l.move(fence.Move{From: domain, Expected: seen, To: there.Domain, Token: there})
		w.say("%s: its gate is moved to a copy: %v", l.name, err)
		if err == nil {
			w.lasts(long, func() {
				w.hooks.MovingBack(l)
				l.back = true
			})
		}
		return func() {}
	}})
}

// moveBack makes the service's own domain the active one again, by the token of
// who arms the gate first.
func (l *lockPlan) moveBack(h *hold) {
	err := l.move(fence.Move{From: l.active, Expected: l.state().Tokens(l.active), To: domain, Token: h.token})
	h.s.c.say("moves the gate of %s back by token %d: %v", l.name, h.token.Number, err)
	if err == nil {
		l.back = false
		h.s.c.w.meet(GateMoved)
	}
}

// shown checks what a gate shows before it is moved back: no mark has fallen.
func (j *judge) shown(l *lockPlan) {
	for _, r := range l.slots {
		if now := r.mark(domain).Number; now < j.armed[r] {
			j.object(WentBack, "the gate of %s has the mark %d, but was armed with %d", r.name, now, j.armed[r])
		}
	}
}

// state is what the gate of a lock remembers, of all slots.
func (l *lockPlan) state() fence.State {
	s := fence.State{Guard: l.guard(), Active: l.active}
	for _, r := range l.slots {
		for _, t := range r.marks {
			s.Marks = append(s.Marks, fence.Mark{Token: t})
		}
	}
	return s
}

// move makes another domain the active one, in one step at the resource. The
// marks of the domain that it leaves stay.
func (l *lockPlan) move(m fence.Move) error {
	if err := fence.JudgeMove(l.state(), m); err != nil {
		return err
	}
	if planted.On("E4-old-marks-dropped") {
		for _, r := range l.slots {
			r.marks = nil
		}
	}
	l.active = m.To
	l.slots[m.Token.Slot].raise(m.Token)
	return nil
}
