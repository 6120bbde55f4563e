package sim

import (
	"math/rand/v2"
	"time"
)

// The property and the situation of a leader that hardly runs.
const (
	KeepsOffice Property  = "who stood still for most of ten seconds hands over (B9)"
	HandsOver   Situation = "a leader that hardly runs hands over"
)

// stutter makes a server run in short bursts, as on a machine that too many
// share. Each pause is too short for the others to elect somebody else.
func (w *world) stutter(s *server, r *rand.Rand) {
	still := w.stall() + between(r, w.Tick, 4*w.Tick)
	runs, end := between(r, still/16, still/6), w.now+between(r, 12*time.Second, 20*time.Second)
	if r.IntN(2) == 0 { // it mostly runs, but has so many connections that each drain is interrupted
		runs = between(r, 2*still, 5*still)
		s.slowDrain, w.drainGrace = 2*runs, w.TTL/4
		w.lasts(end-w.now, func() { s.slowDrain = 0 })
	}
	w.inject(Stutter, "%s runs for %v and pauses for %v, until %v", s.name, runs, still, end)
	beforePause := w.obs.Stuttering(s)
	var again func()
	again = func() {
		if w.calm || w.now > end || !s.up {
			return
		}
		beforePause()
		w.lasts(still, s.halt(false))
		w.after(still+runs, again)
	}
	again()
}

// keeps counts for how many bursts in a row a leader has kept its office that
// should have handed over, and objects to the fifth.
func (j *judge) keeps(s *server, bursts int) int {
	const window = 10 * time.Second
	since := j.w.now - window
	stood := time.Duration(0)
	for _, p := range s.pauses {
		stood += max(0, p.to-max(p.from, since))
	}
	// By its own clock it is more than half.
	busy := len(j.audit.live) > 0 && j.audit.idle < since
	if stood < window*7/10 || !s.leading || s.leadsSince > since || !busy || s.loop.Health().TransferAt != 0 || s.loop.Successor() == 0 {
		return 0
	}
	if bursts++; bursts == 5 {
		j.object(KeepsOffice, "%s was paused for %v of %v but did not transfer leadership", s.name, stood, window)
	}
	return bursts
}
