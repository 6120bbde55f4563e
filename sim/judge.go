package sim

import (
	"slices"
	"time"

	"holdfast/server/core"
)

// A Property is what must hold in every world.
type Property string

// The properties. The numbers are those of the invariants in docs/architecture.md.
const (
	TokensRise     Property = "grant numbers rise (1)"
	BrokenState    Property = "the state obeys its invariants (2–5)"
	OneHolder      Property = "one holder, or readers of one generation (2)"
	OfTheDead      Property = "nothing belongs to a session that has ended (3)"
	HeadWaits      Property = "the head of a queue is granted at once (4)"
	QueueOrder     Property = "grants follow queue order (5)"
	NamesGrant     Property = "a grant ends by what names it (6)"
	OneRequest     Property = "a request is one request (7)"
	Diverged       Property = "equal index, equal state (8)"
	Halted         Property = "no node halts (9)"
	NoStart        Property = "a node starts from what its disk holds"
	GapInLog       Property = "the log has no gap"
	GivesUpFirst   Property = "the client gives up first (B10)"
	Healthy        Property = "a healthy session does not die of the service"
	Closing        Property = "a closed lock opens in time, and no earlier (B8, B13)"
	Late           Property = "what is due is done in time (B8, B11)"
	ClockRuns      Property = "the log's clock runs no faster than time (B2, B9)"
	Unread         Property = "nothing expires while a call lies unread (B9)"
	Untold         Property = "a holder is told of a revoke before it is promised anything (B11)"
	Speaks         Property = "a node whose disk hangs is silent (D2)"
	NotLinear      Property = "what clients saw of a lock fits one order"
	TwoHolders     Property = "no two clients believe that they hold"
	TooEarly       Property = "no session ends before its promise"
	Immortal       Property = "a silent session ends within 2 × TTL of a leader's time (B7)"
	AckedLost      Property = "no acknowledged grant is forgotten"
	LostUpdate     Property = "no write lands on what its writer has not seen"
	WentBack       Property = "no write is accepted below an earlier one"
	ZombieWrite    Property = "no write under a token that was revoked at once"
	DoorHeld       Property = "a pause in the guarded step does not hold the door (E5)"
	Revived        Property = "lost is final (B10)"
	HolderFenced   Property = "no gate refuses who rightly holds"
	SnapshotBehind Property = "no snapshot above the durable commit index (D4)"
	NotServed      Property = "after the faults every live waiter is served"
	NoRest         Property = "nobody turns in circles"
	NotSettled     Property = "after the faults all members agree"
)

// A Violation is one property that did not hold.
type Violation struct {
	Property Property
	At       time.Duration
	Why      string
}

// A Situation is something that a run of many worlds must have met, or else it
// says little.
type Situation string

// Counts says how much went on in a world.
type Counts struct {
	Acquires, Grants, Writes, Refused, Expired, Lost, Sessions int
	// Reads were answered, and Busy tries found their lock taken.
	Reads, Busy int
	// Histories of locks were checked, of so many Operations; of Undecided
	// histories the search gave up.
	Histories, Operations, Undecided int
	// Answered calls, watched events and distinct tokens of the etcd keyspace.
	KeyCalls, KeyEvents, KeyTokens int
}

// A judge follows a run and records violations in its trace.
type judge struct {
	*trace
	w *workload // read only

	log     logBook
	audit   *audit
	due     *dues
	keys    *keyChecker
	office  office
	clients promises
	tale    tale
	servers map[*server]*serverState

	alive      map[core.SessionID]time.Duration // arrival of the latest confirmed keepalive
	ended      map[core.SessionID]time.Duration // time of expiry
	last       map[core.SessionID]heardAt
	byOperator map[core.SessionID]bool // ended by the operator or a restore

	held   []*hold              // that clients believed to hold when last asked
	lost   map[*hold]bool       // that their clients have seen as lost
	freed  map[uint64]bool      // generations with a grant that was revoked at once
	barred map[uint64]bool      // grants whose revocation token has armed the gate
	armed  map[*resource]uint64 // the highest token that armed each gate
}

// newJudge installs the checkers as the observers of a workload and its world.
func newJudge(w *workload) *judge {
	j := &judge{
		trace: w.trace, w: w, log: newLogBook(), clients: newPromises(), tale: newTale(), servers: map[*server]*serverState{},
		alive: map[core.SessionID]time.Duration{}, ended: map[core.SessionID]time.Duration{},
		last: map[core.SessionID]heardAt{}, byOperator: map[core.SessionID]bool{},
		lost: map[*hold]bool{}, freed: map[uint64]bool{}, barred: map[uint64]bool{}, armed: map[*resource]uint64{},
	}
	j.audit, j.due, j.keys = newAudit(j), newDues(j), newKeyChecker(j)
	w.obs = worldObserver{
		Applied: j.applied, Installed: j.installed, Elected: j.role, Proposing: j.proposes,
		KeepaliveRead: j.heard, KeepaliveAnswered: j.answeredAlive, Forwarding: j.passes,
		Sending: j.speaks, Delivered: j.talks, Killed: j.killed, Died: j.serverDied, Misreported: j.misreported,
		Appending: j.grows, SpaceMeasured: j.checkVolume, SnapshotWritten: j.snapshotWritten,
		Silenced: func(s *server) { j.stateOf(s).spoke = 0 },
		Stuttering: func(s *server) func() {
			bursts := 0
			return func() { bursts = j.keeps(s, bursts) }
		},
	}
	w.hooks = workloadObserver{
		SessionOpened: j.opened, SessionAbandoned: j.sessionSilent, SessionOver: j.sessionOver, CallSettled: j.settled,
		Granted: j.granted, Declined: j.declined, LockRead: j.looked, Believed: j.believed, Stopped: j.stops,
		Armed: j.armedFor, Refused: j.refused, Writing: j.wrote, Waited: j.waited, MovingBack: j.shown,
		RevokingNow: j.revokesNow, EndingSession: j.endsSession, Restored: j.restored,
		KeyWritten: j.keys.wrote, KeysRead: j.keys.read, TokenRequested: j.keys.token,
		LeaseLost: j.keys.lost, Watched: j.keys.watched, WatchCancelled: j.keys.cancelled,
		Requested:       func(q *want) { j.tale.begins(place{q.s.id, core.Request(q.request)}, w.now) },
		Released:        func(grant uint64) { j.tale.hasEnded(grant, w.now) },
		RevocationArmed: func(grant uint64) { j.barred[grant] = true },
		Cloned: func(original, clone *hold) {
			j.lost[clone] = j.lost[original]
			j.breaks(clone.number)
		},
	}
	return j
}

// opened notes that a client was told of its session.
func (j *judge) opened(s *session) {
	j.counts.Sessions++
	j.clients.sessions[s.id] = s
	if !j.audit.live[s.id] && j.relies(s) && !j.unbound(s) {
		j.object(GivesUpFirst, "%s was given session %d, which does not exist", s.c.name, j.short(s.id))
	}
}

// sessionSilent notes that a client will not keep its session any longer.
func (j *judge) sessionSilent(s *session) {
	for _, h := range s.sortedHolds() {
		j.stops(h)
	}
}

// answeredAlive notes a promise: the session lives for a TTL from the arrival
// of the call that is answered.
func (j *judge) answeredAlive(s *server, m message) {
	j.alive[m.session] = max(j.alive[m.session], m.read)
	if at, ok := j.ended[m.session]; ok && at-m.read < j.promised() {
		j.object(TooEarly, "%s confirmed a keepalive of session %d that arrived at %v, but the session expired at %v", s.name, j.short(m.session), m.read, at)
	}
	j.untold(s, m)
}

// expired checks that a session's end comes no earlier than its promise, as
// its servers' clocks measure it.
func (j *judge) expired(id core.SessionID) {
	j.counts.Expired++
	at, ok := j.alive[id]
	j.ended[id] = j.w.now
	j.outlived(id)
	if age := j.w.now - at; ok && age < j.promised() {
		j.object(TooEarly, "session %d expired only %v after a confirmed keepalive arrived", j.short(id), age)
	}
}

// promised is how long a session lives at least, in true time, from the arrival
// of a call that is answered alive: a TTL on the fastest clock.
func (j *judge) promised() time.Duration {
	return j.w.TTL*1_000_000/time.Duration(1_000_000+j.w.Skew) - time.Millisecond
}

// granted checks a grant that reached its client.
func (j *judge) granted(h *hold, q *want) {
	j.counts.Grants++
	if h.number <= q.floor && !h.s.cloned {
		j.object(TokensRise, "%s got grant %d, but number %d was known before its request", h.s.c.name, h.number, q.floor)
	}
	j.log.told(j, h, q)
	j.clients.told(j, h)
	believes := h.believes()
	if believes {
		j.tale.told(h.number, j.w.now, j.w.Outside() || j.unbound(h.s))
	}
	if j.w.Outside() {
		return
	}
	j.held = slices.DeleteFunc(j.held, func(o *hold) bool { return !o.believes() })
	if !believes || j.unbound(h.s) {
		return
	}
	for _, o := range j.held {
		both := h.token.Mode == o.token.Mode && h.token.Number == o.token.Number && h.number != o.number && h.lock.shares
		if !j.unbound(o.s) && o.lock == h.lock && o.token.Slot == h.token.Slot && !both && !j.freed[o.token.Number] && !j.freed[h.token.Number] {
			j.object(TwoHolders, "%s (grant %d) and %s (grant %d) both believe that they hold %s", o.s.c.name, o.number, h.s.c.name, h.number, h.lock.name)
		}
	}
	j.held = append(j.held, h)
}

// refused checks a refusal of a gate.
func (j *judge) refused(r *resource, h *hold) {
	j.counts.Refused++
	if !h.believes() {
		j.meet(ZombieRefused)
	}
	if h.lock.active != domain {
		return // its gate was moved, and no holder here is served there
	}
	if h.believes() && !j.unbound(h.s) && !j.w.Outside() && !j.freed[h.token.Number] && h.s.c.up {
		j.object(HolderFenced, "%s refused token %d of %s, the current holder", r.name, h.token.Number, h.s.c.name)
	}
}

// wrote checks an accepted write.
func (j *judge) wrote(r *resource, h *hold, base int) {
	j.counts.Writes++
	if r.written.Number > h.token.Number {
		j.object(WentBack, "%s accepts token %d after %d", r.name, h.token.Number, r.written.Number)
	}
	if base != r.version && !(h.s.cloned && r.written == h.token) {
		j.object(LostUpdate, "%s wrote %s at version %d, but had read version %d", h.s.c.name, r.name, r.version, base)
	}
	if h.token.Number < j.armed[r] {
		j.object(WentBack, "%s accepted token %d, but was armed with %d", r.name, h.token.Number, j.armed[r])
	}
	if j.barred[h.number] {
		j.object(ZombieWrite, "%s writes %s by grant %d, which was revoked at once", h.s.c.name, r.name, h.number)
	}
}

// armedFor notes that a gate told a holder that it is armed.
func (j *judge) armedFor(r *resource, h *hold) {
	if h.token.Number < j.armed[r] {
		j.object(WentBack, "%s is armed with token %d after %d", r.name, h.token.Number, j.armed[r])
	}
	j.armed[r] = max(j.armed[r], h.token.Number)
}

// waited checks that nobody waited at a gate's door for longer than the resource
// lets one who stands still hold it (E5).
func (j *judge) waited(r *resource, v visit) {
	if long := j.w.now - v.since; long > j.w.TTL/2 {
		j.object(DoorHeld, "a client waited at %s for %v because another was paused in a guarded write", r.name, long)
	}
}

// believed checks that a loss is final: who was told once that its grant is lost
// is never told again that it holds (B10).
func (j *judge) believed(h *hold, holds bool) {
	if holds && j.lost[h] {
		j.object(Revived, "%s was told that grant %d is lost, and then that it holds", h.s.c.name, h.number)
	}
	j.lost[h] = j.lost[h] || !holds
}
