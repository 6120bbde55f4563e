package check

import (
	"time"

	"holdfast/internal/node/nodeloop"
	"holdfast/server/core"
	"holdfast/server/replica"
	"holdfast/sim/internal/spec"
	"holdfast/sim/internal/workload"
	"holdfast/sim/internal/world"
)

// An office is how long the service was led by somebody whose office counts
// (B7): in office for long enough, running, with a disk that works, and
// connected to a majority that does too. It is sampled.
type availability struct {
	stable time.Duration // how long, in all
	leader *world.Server
	term   uint64
	since  time.Duration
	good   bool // at the latest sample
	at     time.Duration
	// stretch is how long it has been good without a break, and whole since
	// when all servers have worked and reached each other.
	streak       time.Duration
	healthySince time.Duration
	// offices is how many there were.
	terms int
	// counted is as B7 counts: an office that lasts for long enough counts
	// from its beginning; run is how long this one has lasted.
	counted, run time.Duration
	ran          bool // at the latest sample
}

// heardAt is when a session was last heard, in the time of offices.
type leaderTime struct{ served, counted time.Duration }

// watchOffice samples for ever.
func (ck *Checker) Start() {
	ck.sample()
	ck.checkLogTicks()
	if !messageFaults(ck.w) && !allHealthy(ck.w) {
		ck.availability.healthySince = ck.w.Now
	}
	ck.w.After(ck.w.Tick, ck.Start)
}

func (ck *Checker) sample() {
	o, w := &ck.availability, ck.w
	lead := w.Leader()
	if lead == nil {
		o.leader, o.good, o.at, o.streak, o.run, o.ran = nil, false, w.Now, 0, 0, false
		return
	}
	if term := lead.Replica.Role().Term; lead != o.leader || term != o.term {
		o.leader, o.term, o.since, o.good, o.run, o.ran = lead, term, w.Now, false, 0, false
		o.terms++
	}
	h := lead.Loop.Health()
	runs := hasQuorum(w, lead) && !h.SlowDisk && (h.TransferAt == 0 || lead.Now()-h.TransferAt >= nodeloop.ElectionTicks*w.Tick)
	o.count(w, runs)
	good := runs && w.Now-o.since > max(w.TTL/8, 4*w.Tick)
	if good && o.good {
		o.stable += w.Now - o.at
		o.streak += w.Now - o.at
	} else {
		o.streak = 0
	}
	o.good, o.at = good, w.Now
	ck.checkProgress(lead)
}

// count adds to what counts since the latest sample.
func (o *availability) count(w *workload.Workload, runs bool) {
	least := max(w.TTL/8, 4*logTick(w))
	switch was := o.run; {
	case !runs || !o.ran:
		o.run = 0
	default:
		o.run += w.Now - o.at
		if was > least {
			o.counted += o.run - was
		} else if o.run > least {
			o.counted += o.run
		}
	}
	o.ran = runs
}

// connected reports whether a server and a majority of the members work and
// reach each other.
func hasQuorum(w *workload.Workload, s *world.Server) bool {
	members, _ := s.Replica.State().Members()
	voters, able := 0, 0
	progress := s.Replica.Progress()
	for _, m := range members {
		if m.Learner {
			continue
		}
		voters++
		if o := w.ServerByID(m.ID); o != nil && healthy(o) && w.Linked(s, o) && caughtUp(s, o, progress[m.ID]) {
			able++
		}
	}
	return healthy(s) && 2*able > voters
}

// follows reports whether a member has what its leader has applied, nearly: one
// that was away for long gets that first, perhaps by a snapshot.
func caughtUp(lead, o *world.Server, p replica.Progress) bool {
	const few = 30 // entries
	return o == lead || !p.Snapshot && o.Replica.State().Index()+few >= lead.Replica.State().Index()
}

// allWork reports whether all servers work and reach each other.
func allHealthy(w *workload.Workload) bool {
	for _, a := range w.Servers {
		if !healthy(a) {
			return false
		}
		for _, b := range w.Servers {
			if !w.Linked(a, b) {
				return false
			}
		}
	}
	return true
}

// works reports whether nothing keeps a server from doing its work now.
func healthy(s *world.Server) bool {
	return s.Up && s.Paused == 0 && !s.Silent && !s.Loop.Health().LowSpace && s.Disk.Hung == 0 && s.Disk.Slow == 0 && !s.Disk.Lags && s.Disk.Fail == 0
}

// heard notes that a server read a call that keeps a session.
func (ck *Checker) keepaliveRead(id core.SessionID) {
	ck.sample()
	ck.lastHeard[id] = leaderTime{ck.availability.stable, ck.availability.counted}
}

// messy reports that faults happen to single messages.
func messageFaults(w *workload.Workload) bool {
	return w.Rates[spec.Drop]+w.Rates[spec.Delay]+w.Rates[spec.Duplicate]+w.Rates[spec.Reorder] > 0
}

// garbled reports that so many messages are late or lost that a leader may be
// in office and get nothing committed: no bound is checked there.
func heavyMessageFaults(w *workload.Workload) bool {
	return w.Rates[spec.Drop]+w.Rates[spec.Delay] > 2000
}

// missing reports that a fault has singled out and lost a message between
// members, not longer ago than given.
func recentPeerLoss(w *workload.Workload, within time.Duration) bool {
	for _, from := range w.Servers {
		for _, to := range w.Servers {
			if l := w.Net.Link(&from.Process, &to.Process); l.Missed > 0 && w.Now-l.MissedAt <= within {
				return true
			}
		}
	}
	return false
}
