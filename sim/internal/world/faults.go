package world

import (
	"fmt"
	"math/rand/v2"
	"time"

	"holdfast/sim/internal/random"
	"holdfast/sim/internal/spec"
)

// inject counts a fault and notes it.
func (w *World) LogFault(f spec.Fault, format string, args ...any) {
	w.Injected[f]++
	w.Logf(fmt.Sprintf("fault %d, ", w.FaultNumber)+f.String()+": "+format, args...)
}

// for a while, a fault lasts: undo ends it, at the latest when all faults end.
func (w *World) UndoAfter(d time.Duration, undo func()) {
	ended := false
	once := func() {
		if !ended {
			ended = true
			undo()
		}
	}
	w.undo = append(w.undo, once)
	w.After(d, once)
}

// endFaults undoes every fault that still lasts.
func (w *World) EndFaults() {
	w.Healed = true
	w.Logf("faults are over")
	for _, undo := range w.undo {
		undo()
	}
	w.undo = nil
}

// down takes a server down, or all; each comes back.
func (w *World) StopServers(f spec.Fault, s *Server) {
	switch f {
	case spec.CrashAll:
		w.LogFault(f, "all servers")
		for _, s := range w.Servers {
			s.Crash()
			w.RestartLater(s)
		}
	case spec.ShutDown:
		w.LogFault(f, "%s", s.Name)
		s.ShutDown()
	default:
		w.LogFault(f, "%s", s.Name)
		s.terminate(f == spec.Crash)
		w.RestartLater(s)
	}
}

// single has the next few messages of one exchange lost or repeated.
func (w *World) TargetTraffic(f spec.Fault, r *rand.Rand) {
	what := Traffic(2 + r.IntN(int(trafficKinds)-2))
	n := 1 + r.IntN(6)
	w.LogFault(f, "the next %d: %v", n, what)
	h := &w.Net.pending[what]
	if f == spec.LoseCall {
		h.lose += n
	} else {
		h.repeat += n
	}
}

// stop makes a process stand still for a while.
func (w *World) PauseFor(f spec.Fault, p *Process, long time.Duration, sleep bool) {
	w.LogFault(f, "%s for %v", p.Name, long)
	w.UndoAfter(long, p.Pause(sleep))
}

// freeze stops a client's machine as a hypervisor does: its clock does not
// count the time. (Worlds that have it are outside the bound of B10.)
func (w *World) Freeze(c *Process, long time.Duration) {
	if !c.Up {
		return
	}
	w.LogFault(spec.Freeze, "%s for %v", c.Name, long)
	c.CountsSleep = false
	resume := c.Pause(true)
	c.CountsSleep = true
	w.UndoAfter(long, resume)
}

// jump lets a client's clock leap forward, as after a sleep that nobody else
// saw. (A server's cannot: CLOCK_MONOTONIC does not leap.)
func (w *World) Jump(c *Process, by time.Duration) {
	w.LogFault(spec.Jump, "%s by %v", c.Name, by)
	c.Clock.adjust(w.Now, c.Clock.skew, c.Clock.stopped)
	c.Clock.reading += by
	c.SteadySince = w.Now
}

// changeSkew gives a clock another rate.
func (w *World) ChangeSkew(p *Process, r *rand.Rand) {
	skew := w.drawSkew(r)
	w.LogFault(spec.Rate, "%s: %+d ppm", p.Name, skew)
	p.Clock.adjust(w.Now, skew, p.Clock.stopped)
	p.SteadySince = w.Now
}

// stutter makes a server run in short bursts, as on a machine that too many
// share. Each pause is too short for the others to elect somebody else.
func (w *World) Stutter(s *Server, r *rand.Rand) {
	still := w.StallThreshold() + random.Between(r, w.Tick, 4*w.Tick)
	runs, end := random.Between(r, still/16, still/6), w.Now+random.Between(r, 12*time.Second, 20*time.Second)
	if r.IntN(2) == 0 { // it mostly runs, but has so many connections that each drain is interrupted
		runs = random.Between(r, 2*still, 5*still)
		s.slowDrain, w.DrainGrace = 2*runs, w.TTL/4
		w.UndoAfter(end-w.Now, func() { s.slowDrain = 0 })
	}
	w.LogFault(spec.Stutter, "%s runs for %v and pauses for %v, until %v", s.Name, runs, still, end)
	beforePause := w.Observer.Stuttering(s)
	var again func()
	again = func() {
		if w.Healed || w.Now > end || !s.Up {
			return
		}
		beforePause()
		w.UndoAfter(still, s.Pause(false))
		w.After(still+runs, again)
	}
	again()
}

// partition cuts servers off from servers, in one direction or both.
func (w *World) Partition(r *rand.Rand, long time.Duration) {
	oneWay, mask := r.IntN(3) == 0, r.IntN(1<<len(w.Servers))
	w.LogFault(spec.Partition, "%0*b for %v, one way %v", len(w.Servers), mask, long, oneWay)
	for i, a := range w.Servers {
		for j, b := range w.Servers {
			if mask>>i&1 == 1 && mask>>j&1 == 0 {
				w.UndoAfter(long, w.Net.cut(&a.Process, &b.Process))
				if !oneWay {
					w.UndoAfter(long, w.Net.cut(&b.Process, &a.Process))
				}
			}
		}
	}
}

// hurtLink cuts a client off from some servers, or makes a link slow.
func (w *World) ImpairLink(f spec.Fault, c *Process, s *Server, r *rand.Rand, long time.Duration) {
	w.LogFault(f, "%s and %s for %v", c.Name, s.Name, long)
	if f == spec.SlowLink {
		other := w.Servers[r.IntN(len(w.Servers))]
		by := random.Between(r, 5*time.Millisecond, w.TTL/2)
		w.UndoAfter(long, w.Net.slow(c, &s.Process, by))
		w.UndoAfter(long, w.Net.slow(&s.Process, &other.Process, by))
		return
	}
	way := r.IntN(3)
	for _, s := range w.Servers {
		if r.IntN(3) == 0 {
			continue
		}
		if way != 0 {
			w.UndoAfter(long, w.Net.cut(c, &s.Process))
		}
		if way != 1 {
			w.UndoAfter(long, w.Net.cut(&s.Process, c))
		}
	}
}

// misreport makes one follower take its running leader for dead, now and then.
func (w *World) Misreport(r *rand.Rand) {
	w.After(random.Between(r, time.Second, 8*time.Second), func() {
		if w.Healed {
			return
		}
		w.Misreport(r)
		lead, s := w.Leader(), w.AnyServer(r)
		if lead == nil || s == nil || s == lead {
			return
		}
		w.Reach(spec.FalselyDown)
		lead.reportDown(s)
		w.Observer.Misreported(lead, s)
	})
}

// hurtDisk makes a disk ill.
func (w *World) ImpairDisk(f spec.Fault, d *Disk, r *rand.Rand, long time.Duration) {
	w.LogFault(f, "%s for %v", d.S.Name, long)
	switch f {
	case spec.DiskError: // of one kind of call, or of the next
		d.Fail = random.Pick(r, anyOp, anyOp, appends, votes, receivedSnapshots, ownSnapshots, probes)
	case spec.DiskFull:
		if r.IntN(3) == 0 {
			w.shrinkVolumes(r)
			return
		}
		level := random.Pick(r, lowSpace, lowSpace, NoGrowth, noSpace)
		d.Full[level]++
		w.UndoAfter(long, func() { d.Full[level]-- })
	case spec.DiskSlow:
		by := random.Between(r, time.Millisecond, w.TTL/3)
		d.Slow += by
		w.UndoAfter(long, func() { d.Slow -= by })
	case spec.DiskHang:
		d.Hung++
		w.UndoAfter(long, func() { d.Hung-- })
	}
}

// flap moves leadership again and again.
func (w *World) Flap(r *rand.Rand, long time.Duration) {
	period := random.Between(r, 2*w.Tick, w.TTL)
	w.LogFault(spec.Flap, "every %v for %v", period, long)
	end := w.Now + 3*long
	var again func()
	again = func() {
		if w.Healed || w.Now > end {
			return
		}
		if s := w.AnyServer(r); s.Up && s.Paused == 0 {
			if s.Leading {
				s.Loop.HandOver("a flap")
			} else {
				s.Replica.Campaign()
			}
			s.wake()
		}
		w.After(period, again)
	}
	again()
}
