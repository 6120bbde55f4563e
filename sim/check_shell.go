package sim

import (
	"slices"
	"time"

	"holdfast/internal/node/nodeloop"
	"holdfast/server/core"
	"holdfast/server/replica"
)

// An instant is when an entry was applied first.
type instant struct {
	at    time.Duration
	clock core.Clock
	term  uint64
	timed bool  // sessions lived: a gap is a stall
	stood stood // of who led then
}

// stood is how long a process has stood still in all, and how often.
type stood struct {
	long  time.Duration
	times int
}

// runs checks that the log's clock runs no faster than time, less what its
// leader stood still (B2, B9). An entry's clock is read when it is proposed,
// by which time all earlier entries that do not fit in the pipeline were applied.
func (j *judge) runs(term uint64, clock core.Clock) {
	b, w := &j.log, j.w
	here := instant{at: w.now, clock: clock, term: term, timed: len(j.audit.live) > 0}
	lead := ledBy_(w, term)
	if lead != nil {
		here.stood = lead.stoodStill()
	}
	depth := 1
	if w.pipelined() {
		depth = nodeloop.MaxInFlight
	}
	if n := len(b.recent); n == depth+1 {
		took := w.now - b.recent[0].at
		stall := w.stall() // a gap up to this is none
		if lead != nil && b.recent[0].term == term && !slices.ContainsFunc(b.recent, func(i instant) bool { return !i.timed }) {
			was := b.recent[0].stood
			took -= max(0, here.stood.long-was.long-time.Duration(here.stood.times-was.times+1)*2*stall)
		}
		limit := took + took*time.Duration(w.Skew)/1_000_000 + time.Millisecond
		if ran := time.Duration(clock - b.recent[n-1].clock); ran > limit {
			j.object(ClockRuns, "the log clock advanced by %v, but its leader ran for at most %v", ran, took)
		}
		b.recent = b.recent[1:]
	}
	b.recent = append(b.recent, here)
}

// ledBy is the server that was elected in a term, if it is known.
func ledBy_(w *workload, term uint64) *server {
	i := slices.IndexFunc(w.servers, func(s *server) bool { return s.up && s.m.Role().Elected && s.m.Role().Term == term })
	if i < 0 {
		return nil
	}
	return w.servers[i]
}

// proposes checks what a leader proposes: no expiry of a session whose call has
// lain in its socket for longer than a stall may pass unnoticed (B9).
func (j *judge) proposes(s *server, c core.Command) {
	e, ok := c.(core.Expire)
	r, frees := c.(core.Revoke)
	if !ok && (!frees || !r.Free) || j.w.isStray(s) {
		return
	}
	since := e.Since
	if t, timed := s.m.State().GrantTiming(r.Grant); timed {
		since = t.RevokedAt
	}
	if time.Duration(s.lease.Clock(s.time())-since) >= j.w.TTL+j.w.TTL/4 {
		return // the grace for a drain is over
	}
	if s.stalled > max(s.leadsSince, j.audit.idle) && s.drained < s.stalled {
		j.object(Unread, "%s proposed an expiry after a stall without draining its connections", s.name)
	}
	long := j.w.stall() + 10*time.Millisecond
	for _, m := range s.socket {
		if m.call == callKeepalive && m.session == e.ID && j.w.now-m.reached > long {
			j.object(Unread, "%s expired session %d, whose keepalive has been unread for %v", s.name, j.short(e.ID), j.w.now-m.reached)
		}
	}
}

// untold checks an answer to a keepalive that arrived while a polite revoke of
// its session was in flight: it must wait for the revoke (B11).
func (j *judge) untold(s *server, m message) {
	// A turn looks at its keepalives before it proposes, so at the same instant the
	// keepalive came first.
	var earlier []core.Command
	for _, f := range s.flights {
		if f.since < m.read {
			earlier = append(earlier, f.cmds...)
		}
	}
	for _, c := range earlier {
		r, ok := c.(core.Revoke)
		if !ok || r.Now || r.Free {
			continue
		}
		if h, held := s.m.State().GrantByNumber(r.Grant); held && h.Session == m.session && !h.Revoked {
			j.object(Untold, "%s answered a keepalive of session %d while a revoke of its grant %d was in flight", s.name, j.short(m.session), r.Grant)
		}
	}
}

// stuck checks a leader in office: no keepalive and no entry takes long.
func (j *judge) stuck(s *server) {
	long := 100*j.w.Tick + 100*time.Millisecond                           // a member may need a snapshot first, and a second one
	if j.office.stretch < long || j.w.Rates[Delay] > 0 || garbled_(j.w) { // what is late holds up what comes behind it
		return
	}
	if f := s.flights; len(f) > 0 && j.w.now-f[0].since > long {
		j.object(Late, "%s is a healthy leader, but an entry has been in flight for %v", s.name, j.w.now-f[0].since)
	}
	if len(s.keepalives) > 0 && j.w.now-s.keepalives[0].read > long {
		j.object(Late, "%s is a healthy leader, but a keepalive has been unanswered for %v", s.name, j.w.now-s.keepalives[0].read)
	}
}

// snapshotWritten checks that a snapshot lies behind its commit index (D4).
func (j *judge) snapshotWritten(d *disk, index uint64) {
	if d.hard.GetCommit() < index {
		j.object(SnapshotBehind, "%s wrote a snapshot of entry %d, but its durable commit index is %d", d.s.name, index, d.hard.GetCommit())
	}
}

// speaks checks that a server whose disk hangs says nothing (D2). It looks at its
// disk at each turn, of which one comes with each tick.
func (j *judge) speaks(s *server) {
	x := j.stateOf(s)
	if len(s.outstanding) == 0 || s.time()-s.outstanding[0] <= 2*s.loop.DiskTimeout() {
		x.spoke = 0
		return
	}
	if x.spoke = max(x.spoke, s.steady); x.spoke == s.steady {
		x.spoke = j.w.now // since then
	}
	if j.w.now-x.spoke > 4*j.w.Tick {
		j.object(Speaks, "%s sent a message although a write has been stalled for %v", s.name, s.time()-s.outstanding[0])
	}
}

// role notes who leads.
func (j *judge) role(s *server, r replica.Role) {
	if j.w.isStray(s) {
		return
	}
	at := s.m.State().Index()
	if p, ok := j.log.pages[at]; ok && p.term != r.Term {
		j.object(Early, "%s serves in term %d, but its last applied entry, %d, has term %d", s.name, r.Term, at, p.term)
	}
	for _, o := range j.w.servers {
		if o != s && o.up && o.leading && o.m.Role().Term != r.Term {
			j.meet(TwoLeaders)
		}
	}
}

// unknown notes what was in flight when leadership was lost.
func (w *world) unknown(cmds []core.Command) {
	w.meet(UnknownOutcome)
	for _, c := range cmds {
		switch c.(type) {
		case core.Expire:
			w.meet(DeposedWithExpiry)
		case core.Revoke:
			w.meet(DeposedWithRevoke)
		}
	}
}

// installed notes that a member took its state from another one.
func (j *judge) installed(s *server) {
	j.meet(SnapshotOverGap)
	j.hashed(s)
}

// serverState is what the checkers remember of a server until its process ends.
type serverState struct {
	spoke     time.Duration // since when it has sent messages with a stalled disk
	refused   time.Duration // on its own clock, since when its disk has had no room for entries
	wrote     int           // batches that it has appended since then
	lowChecks int           // consecutive measurements with avoidably low space
}

func (j *judge) stateOf(s *server) *serverState {
	if j.servers[s] == nil {
		j.servers[s] = &serverState{}
	}
	return j.servers[s]
}

func (j *judge) serverDied(s *server) {
	j.office.whole = j.w.now
	delete(j.servers, s)
}
