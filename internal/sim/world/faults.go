package world

import (
	"fmt"
	"math/rand/v2"
	"time"

	"holdfast/internal/sim/random"
	"holdfast/internal/sim/spec"
)

// LogFault counts a fault and adds it to the transcript.
func (w *World) LogFault(f spec.Fault, format string, args ...any) {
	w.Injected[f]++
	w.Logf(fmt.Sprintf("fault %d, ", w.FaultNumber)+f.String()+": "+format, args...)
}

// UndoAfter ends a fault after d, or earlier if all faults end.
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

// EndFaults undoes every fault that still lasts.
func (w *World) EndFaults() {
	w.Healed = true
	w.Logf("faults are over")
	for _, undo := range w.undo {
		undo()
	}
	w.undo = nil
}

// StopServers crashes, kills or shuts down servers, which restart later.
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

// TargetTraffic drops or duplicates the next few messages of one kind.
func (w *World) TargetTraffic(f spec.Fault, r *rand.Rand) {
	kinds := Confirmations
	if w.Confirms {
		kinds = trafficKinds
	}
	what := Traffic(2 + r.IntN(int(kinds)-2))
	n := 1 + r.IntN(6)
	w.LogFault(f, "the next %d: %v", n, what)
	h := &w.Net.pending[what]
	if f == spec.LoseCall {
		h.lose += n
	} else {
		h.repeat += n
	}
}

// PauseFor pauses or suspends a process.
func (w *World) PauseFor(f spec.Fault, p *Process, long time.Duration, sleep bool) {
	w.LogFault(f, "%s for %v", p.Name, long)
	w.UndoAfter(long, p.Pause(sleep))
}

// Freeze stops a client's machine and its clock, as a hypervisor can.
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

// Jump moves a client's clock forward. A server's CLOCK_MONOTONIC cannot jump.
func (w *World) Jump(c *Process, by time.Duration) {
	w.LogFault(spec.Jump, "%s by %v", c.Name, by)
	c.Clock.adjust(w.Now, c.Clock.skew, c.Clock.stopped)
	c.Clock.reading += by
	c.SteadySince = w.Now
}

// ChangeSkew gives a clock another rate.
func (w *World) ChangeSkew(p *Process, r *rand.Rand) {
	skew := w.drawSkew(r)
	w.LogFault(spec.Rate, "%s: %+d ppm", p.Name, skew)
	p.Clock.adjust(w.Now, skew, p.Clock.stopped)
	p.SteadySince = w.Now
}

// Stutter runs a server in short bursts, as on an overloaded machine. Each pause is too short to
// cause an election.
func (w *World) Stutter(s *Server, r *rand.Rand) {
	pause := w.StallThreshold() + random.Between(r, w.Tick, 4*w.Tick)
	runs, end := random.Between(r, pause/16, pause/6), w.Now+random.Between(r, 12*time.Second, 20*time.Second)
	if r.IntN(2) == 0 { // it mostly runs, but has so many connections that each drain is interrupted
		runs = random.Between(r, 2*pause, 5*pause)
		s.slowDrain, w.DrainGrace = 2*runs, w.TTL/4
		w.UndoAfter(end-w.Now, func() { s.slowDrain = 0 })
	}
	w.LogFault(spec.Stutter, "%s runs for %v and pauses for %v, until %v", s.Name, runs, pause, end)
	beforePause := w.Observer.Stuttering(s)
	var again func()
	again = func() {
		if w.Healed || w.Now > end || !s.Up {
			return
		}
		beforePause()
		w.UndoAfter(pause, s.Pause(false))
		w.After(pause+runs, again)
	}
	again()
}

// Partition cuts servers off from servers, in one direction or both.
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

// ImpairLink cuts a client off from some servers, or makes a link slow.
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

// Misreport now and then tells one follower that its running leader is down.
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

// ImpairDisk injects a disk fault.
func (w *World) ImpairDisk(f spec.Fault, d *Disk, r *rand.Rand, long time.Duration) {
	w.LogFault(f, "%s for %v", d.Server.Name, long)
	switch f {
	case spec.DiskError:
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

// Flap moves leadership repeatedly.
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
