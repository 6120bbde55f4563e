package check

import (
	"slices"
	"time"

	"holdfast/server/core"
	"holdfast/sim/internal/spec"
	"holdfast/sim/internal/workload"
	"holdfast/sim/internal/world"
)

// A dueKind is what the service must do within a time of its own.
type deadlineKind uint8

const (
	dueReopen deadlineKind = iota // a closed lock
	dueRevoke                     // ask for a grant whose maximum hold is reached
	dueFree                       // free a grant that was asked for
)

var dueNames = [...]string{"reopen", "revoke the grant on", "free the grant on"}

// dues are what the service must still do, and how long it was led by somebody
// whose office counts when it began to run.
type deadlines struct {
	ck   *Checker
	open []deadline // in the order of their beginning
}

type deadline struct {
	kind   deadlineKind
	lock   string
	grant  uint64
	stable time.Duration // of offices, when it began
	terms  int           // how many there had been
	within time.Duration
}

func newDeadlines(ck *Checker) *deadlines { return &deadlines{ck: ck} }

// expect says that something is due within a time on the clock; of two about
// the same thing the later one counts.
func (d *deadlines) expect(kind deadlineKind, lock string, grant uint64, within core.Clock) {
	d.drop(kind, lock, grant)
	d.ck.sample()
	d.open = append(d.open, deadline{kind, lock, grant, d.ck.availability.stable, d.ck.availability.terms, time.Duration(within)})
}

// met says that it was done, or is not due any more.
func (d *deadlines) met(kind deadlineKind, lock string, grant uint64) {
	d.ck.sample()
	for _, i := range d.open {
		if i.kind == kind && i.lock == lock && i.grant == grant {
			d.check(i)
		}
	}
	d.drop(kind, lock, grant)
}

func (d *deadlines) drop(kind deadlineKind, lock string, grant uint64) {
	d.open = slices.DeleteFunc(d.open, func(i deadline) bool { return i.kind == kind && i.lock == lock && i.grant == grant })
}

// check objects if it is late (B7 says how time without a leader counts). Each
// office takes with it what its clock ran since the latest tick of the log (B6).
func (d *deadlines) check(i deadline) {
	w := d.ck.w
	lost := time.Duration(d.ck.availability.terms-i.terms) * logTick(w)
	if i.kind == dueFree {
		lost += w.DrainGrace
	}
	if took := d.ck.availability.stable - i.stable; took > i.within+slack(w, i.within)+lost && !heavyMessageFaults(w) {
		d.ck.Violate(spec.Late, "the leader had to %s %s (grant %d) within %v, but took %v", dueNames[i.kind], i.lock, i.grant, i.within, took)
	}
}

// all checks what is still open.
func (d *deadlines) all() {
	d.ck.sample()
	for _, i := range d.open {
		d.check(i)
	}
}

// late is by how much a leader may be late with what is due within a time: its
// clock may run slow, a tick of the log may get lost with its predecessor (B6),
// it takes turns, and an entry takes its way.
func slack(w *workload.Workload, within time.Duration) time.Duration {
	return within*time.Duration(w.Skew)/1_000_000*11/10 + logTick(w) + 2*w.Tick + 50*time.Millisecond
}

// ticks checks that the clock reaches the log while a session is suspected: a
// leader in office lets no more time pass between two entries (B6).
func (ck *Checker) checkLogTicks() {
	w, o := ck.w, &ck.availability
	gap := w.Now - ck.log.entered
	every := logTick(w)
	if limit := every + every*time.Duration(w.Skew)/1_000_000*11/10 + 60*time.Millisecond; gap <= limit || !ck.log.suspects {
		return
	}
	if o.good && o.streak >= gap && w.Rates[spec.Delay] == 0 && !heavyMessageFaults(w) && !recentPeerLoss(w, gap) {
		ck.Violate(spec.Late, "nothing was logged for %v although a session is suspected", gap)
	}
}

// entered notes that an entry was applied first.
func (ck *Checker) entered() {
	ck.sample()
	ck.checkLogTicks()
	ck.log.entered, ck.log.suspects = ck.w.Now, false
	for _, x := range ck.audit.sessions { // in any order: is there one?
		if ck.log.suspects = x.suspected; x.suspected {
			break
		}
	}
}

// logTick is how often a leader logs its clock while a session is suspected.
func logTick(w *workload.Workload) time.Duration { return max(w.TTL/32, 100*time.Millisecond) }

// outlived checks, when a silent session has not ended or just ended, that it
// was not kept for longer than B7 allows. Where many messages are late or lost
// a leader may be in office and get nothing committed: nothing is said there.
func (ck *Checker) checkLifetime(id core.SessionID) {
	if heavyMessageFaults(ck.w) {
		return
	}
	ck.sample()
	at, ok := ck.lastHeard[id]
	within := 3 * ck.w.TTL / 2
	limit := within + slack(ck.w, within) + ck.w.DrainGrace
	if age := ck.availability.stable - at.served; ok && age > limit {
		ck.Violate(spec.LateExpiry, "session %d has been silent for %v under a stable leader; 2 × TTL is %v", ck.SessionNumber(id), age, 2*ck.w.TTL)
	}
	limit = 2*ck.w.TTL + slack(ck.w, 2*ck.w.TTL) + ck.w.TTL/16
	if age := ck.availability.counted - at.counted; ok && age > limit {
		ck.Violate(spec.LateExpiry, "session %d has been silent for %v of time with a leader; 2 × TTL is %v", ck.SessionNumber(id), age, 2*ck.w.TTL)
	}
}

// stuck checks a leader in office: no keepalive and no entry takes long.
func (ck *Checker) checkProgress(s *world.Server) {
	long := 100*ck.w.Tick + 100*time.Millisecond                                                 // a member may need a snapshot first, and a second one
	if ck.availability.streak < long || ck.w.Rates[spec.Delay] > 0 || heavyMessageFaults(ck.w) { // what is late holds up what comes behind it
		return
	}
	if f := s.InFlight; len(f) > 0 && ck.w.Now-f[0].Since > long {
		ck.Violate(spec.Late, "%s is a healthy leader, but an entry has been in flight for %v", s.Name, ck.w.Now-f[0].Since)
	}
	if len(s.Keepalives) > 0 && ck.w.Now-s.Keepalives[0].ReadAt > long {
		ck.Violate(spec.Late, "%s is a healthy leader, but a keepalive has been unanswered for %v", s.Name, ck.w.Now-s.Keepalives[0].ReadAt)
	}
}
