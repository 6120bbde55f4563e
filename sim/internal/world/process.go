package world

import (
	"math/rand/v2"
	"time"

	"holdfast/internal/planted"
	"holdfast/sim/internal/random"
)

// A clock is a machine's monotonic clock: it runs at a rate of its own and may
// stand still.
type clock struct {
	reading time.Duration // at since
	since   time.Duration // true time
	skew    int64         // millionths by which it runs fast
	stopped bool
}

// now is the clock's reading at a true instant.
func (c *clock) at(t time.Duration) time.Duration {
	if c.stopped {
		return c.reading
	}
	d := t - c.since
	return c.reading + d + d*time.Duration(c.skew)/1_000_000
}

// turn changes how the clock runs from a true instant on.
func (c *clock) adjust(t time.Duration, skew int64, still bool) {
	c.reading, c.since, c.skew, c.stopped = c.at(t), t, skew, still
}

// until is how much true time passes until the clock has moved on by d, if it
// runs on as it does.
func (c *clock) until(d time.Duration) time.Duration {
	return max(0, d*1_000_000/time.Duration(1_000_000+c.skew)+1)
}

// drawClock returns a clock with a random reading and skew.
func (w *World) DrawClock(r *rand.Rand) clock {
	return clock{reading: random.Between(r, time.Second, time.Hour), skew: w.drawSkew(r)}
}

// drawSkew draws by how much a clock runs fast.
func (w *World) drawSkew(r *rand.Rand) int64 {
	if w.Skew == 0 {
		return 0
	}
	return int64(r.IntN(2*w.Skew+1) - w.Skew)
}

// A process runs on a machine of its own: a server or a client. It may be down,
// or stand still.
type Process struct {
	w     *World
	Name  string
	Clock clock // counts a sleep for a client, and not for a server
	// counts: its clock counts a sleep.
	CountsSleep bool
	Up          bool
	Life        uint64 // counts its starts
	Paused      int    // reasons to stand still (SIGSTOP, sleep)
	sleeping    int    // those for which its clock does too
	deferred    []func()
	// steady is since when it has run without a break, at its clock's rate.
	SteadySince time.Duration
	pausedAt    time.Duration // when it last began to stand still
	// stalled is when it last went on after what its own clock shows to be a
	// stall (B9), which began when that showed haltedAt.
	LastStall, pausedReading time.Duration
	PausedBefore             PauseTotal // before that
	Pauses                   []Pause
}

// A pause is a time for which a process stood still, longer than may pass
// unnoticed (B9), and as long as its own clock shows it: a machine that slept
// meanwhile cannot tell. The latest 128 are kept.
type Pause struct{ From, To time.Duration }

// stood is how long a process has stood still in all, and how often.
type PauseTotal struct {
	Duration time.Duration
	Count    int
}

// newProcess returns a process with an exact clock.
func (w *World) NewProcess(name string, up bool) Process { return Process{w: w, Name: name, Up: up} }

// time is the process's own clock.
func (p *Process) Now() time.Duration { return p.Clock.at(p.w.Now) }

// in lets the process do something when its clock has moved on by d: later if
// it stands still then, and never if it has died before.
func (p *Process) After(d time.Duration, do func()) { p.w.After(p.Clock.until(d), p.WhenRunning(do)) }

// alive is do, for the present life of the process, when it runs.
func (p *Process) WhenRunning(do func()) func() {
	life := p.Life
	return func() {
		switch {
		case !p.Up || p.Life != life:
		case p.Paused > 0:
			p.deferred = append(p.deferred, do)
		default:
			do()
		}
	}
}

// start begins a life.
func (p *Process) StartLife() {
	p.Up, p.deferred = true, nil
	p.Paused, p.sleeping = 0, 0
	p.Clock.adjust(p.w.Now, p.Clock.skew, false)
	p.Life++
	p.SteadySince, p.LastStall, p.Pauses = p.w.Now, 0, nil
}

// stall is the gap above which a server has stalled (B9).
func (w *World) StallThreshold() time.Duration { return max(2*w.Tick, 100*time.Millisecond) }

// stoodStill is how long it has stood still until now.
func (p *Process) TotalPaused() PauseTotal {
	s := p.PausedBefore
	if p.Paused > 0 {
		s.Duration += p.w.Now - p.pausedAt
		s.Count++
	}
	return s
}

// die ends it.
func (p *Process) Die() { p.Up, p.deferred = false, nil }

// halt makes the process stand still until the function that it returns is
// called. If its machine sleeps, its clock may stand still as well.
func (p *Process) Pause(sleep bool) (resume func()) {
	life := p.Life
	if p.Paused == 0 {
		p.pausedAt, p.pausedReading = p.w.Now, p.Now()
	}
	p.Paused++
	clock := 0
	if sleep && (!p.CountsSleep || planted.On("B10-clock-stops-in-sleep")) {
		clock = 1
	}
	p.sleeping += clock
	p.Clock.adjust(p.w.Now, p.Clock.skew, p.sleeping > 0)
	return func() {
		if p.Life != life {
			return // it died, and runs again
		}
		if p.Paused--; p.Paused == 0 {
			p.SteadySince = p.w.Now
			p.PausedBefore.Duration += p.w.Now - p.pausedAt
			p.PausedBefore.Count++
		}
		p.sleeping -= clock
		p.Clock.adjust(p.w.Now, p.Clock.skew, p.sleeping > 0)
		if shown := p.Now() - p.pausedReading; p.Paused == 0 && shown > p.w.StallThreshold() {
			p.LastStall = p.w.Now
			p.Pauses = append(p.Pauses[max(0, len(p.Pauses)-127):], Pause{p.w.Now - shown, p.w.Now})
		}
		for p.Paused == 0 && len(p.deferred) > 0 && !p.w.Stopped {
			do := p.deferred[0]
			p.deferred = p.deferred[1:]
			do()
		}
	}
}

// say adds a line with the name of the process to the transcript.
func (p *Process) Logf(format string, args ...any) { p.w.Logf(p.Name+": "+format, args...) }
