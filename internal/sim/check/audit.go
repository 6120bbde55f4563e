package check

import (
	"slices"
	"time"

	"holdfast/internal/sim/spec"
	"holdfast/internal/sim/workload"
	"holdfast/internal/state/core"
	"holdfast/internal/state/replica"
)

// An audit checks each log entry against an independent model of sessions and locks. It uses
// commands, results and events, and none of core's logic.
type audit struct {
	ck    *Checker
	locks map[string]*lockModel
	names []string // of locks, in order of first use
	// sessions should exist according to the commands; live do according to the events.
	sessions map[core.SessionID]*sessionModel
	live     map[core.SessionID]bool
	// idle is the last time without a session. Leaders do not count earlier stalls.
	idle   time.Duration
	raised bool // the epoch was raised, so earlier closings are unknown

	runs        map[string]*runsModel      // by lock
	runsUnknown bool                       // a restore has replaced them
	asked       map[requestID]core.Acquire // the requests with a key
	limits      map[requestID]int          // of the requests for a permit

	entry entryModel
}

type sessionModel struct {
	suspected bool
	since     core.Clock
	suspector uint64 // term of the suspicion
	lanes     map[uint32]*laneModel
}

// An entryModel collects the effects of the entry that is being checked.
type entryModel struct {
	term       uint64
	clock      core.Clock
	joined     []requestID             // new requests that wait, in order
	requester  map[uint64]requestID    // by grant number: the request that got it
	direct     map[uint64]bool         // grants that did not wait
	released   map[uint64]core.Release // by grant
	revoked    map[uint64]core.Revoke  // by grant: the one that frees it, or the last
	now        map[uint64]bool         // grants that are revoked at once
	dropped    map[uint64]bool         // grants whose request was cancelled
	cancels    map[requestID]bool      // requests that waited, and were cancelled
	expired    map[core.SessionID]bool // by a valid expiry
	ended      map[core.SessionID]bool // by any command
	cleared    map[core.SessionID]bool // named by a clear
	clears     []core.ClearRun
	keyChanges []keyChange
	bulkClears []string                 // the locks of each ClearRuns
	left       []core.Notice            // of requests that left a queue, in order
	settled    map[requestID]bool       // waiters that got an outcome
	granted    map[core.SessionID]bool  // sessions with a waiter that was granted
	shared     map[core.Revision]uint64 // number of shared grants
}

type requestID struct {
	session core.SessionID
	request core.Request
}

func newAudit(ck *Checker) *audit {
	return &audit{
		ck: ck, locks: map[string]*lockModel{}, sessions: map[core.SessionID]*sessionModel{}, live: map[core.SessionID]bool{},
		runs: map[string]*runsModel{}, asked: map[requestID]core.Acquire{}, limits: map[requestID]int{},
	}
}

func (a *audit) lock(name string) *lockModel {
	l := a.locks[name]
	if l == nil {
		l = &lockModel{name: name, config: lockNamed(a.ck.w, name), closingUnknown: a.raised}
		a.locks[name] = l
		a.names = append(a.names, name)
	}
	return l
}

// lockNamed returns the workload's lock of that name, or nil.
func lockNamed(w *workload.Workload, name string) *workload.Lock {
	i := slices.IndexFunc(w.Locks, func(l *workload.Lock) bool { return l.Name == name })
	if i < 0 {
		return nil
	}
	return w.Locks[i]
}

// apply checks one entry.
func (a *audit) apply(e replica.Applied, clock core.Clock) {
	a.entry = entryModel{
		term: e.Entry.Term, clock: clock,
		requester: map[uint64]requestID{}, direct: map[uint64]bool{}, released: map[uint64]core.Release{}, revoked: map[uint64]core.Revoke{},
		now: map[uint64]bool{}, dropped: map[uint64]bool{}, cancels: map[requestID]bool{}, expired: map[core.SessionID]bool{}, ended: map[core.SessionID]bool{}, cleared: map[core.SessionID]bool{},
		granted: map[core.SessionID]bool{}, shared: map[core.Revision]uint64{}, settled: map[requestID]bool{},
	}
	for _, n := range e.Did.Notices {
		a.entry.settled[requestID{n.Session, n.Request}] = true
	}
	for i, c := range e.Entry.Commands {
		if i < len(e.Did.Results) {
			a.command(c, e.Did.Results[i])
		}
	}
	for _, n := range e.Did.Notices {
		a.notice(n)
	}
	a.events(e.Did.Events)
	a.bounded(e)
	for _, c := range e.Entry.Commands {
		switch c := c.(type) {
		case core.Release:
			a.checkNotHeld("released", func(h holder) bool { return h.number == c.Grant && h.session == c.Session })
		case core.Cancel:
			if a.isCancelled(c) {
				a.checkNotHeld("cancelled", func(h holder) bool { return h.request == requestID{c.Session, c.Request} })
			}
		}
	}
}

// command applies a command to the model and checks its result.
func (a *audit) command(c core.Command, r core.Result) {
	switch c := c.(type) {
	case core.Open:
		if r.Status == core.Done && a.sessions[r.Session] == nil {
			a.sessions[r.Session] = &sessionModel{lanes: map[uint32]*laneModel{}}
		} else if r.Status == core.Done {
			a.ck.Reach(spec.OpenFound)
		}
	case core.OpenLease:
		a.sessions[c.ID] = &sessionModel{}
	case core.RevokeLease:
		a.command(core.End{ID: workload.LeaseSession(c.Lease)}, r)
	case core.End:
		a.entry.ended[c.ID] = a.entry.ended[c.ID] || a.sessions[c.ID] != nil
		delete(a.sessions, c.ID)
	case core.Suspect:
		for _, id := range c.Sessions {
			if x := a.sessions[id]; x != nil && !x.suspected {
				x.suspected, x.since, x.suspector = true, c.Since, a.entry.term
			}
		}
	case core.Clear:
		for _, id := range c.Sessions {
			a.entry.cleared[id] = true
			if a.entry.expired[id] {
				a.ck.Reach(spec.ClearAndExpire)
			}
			if x := a.sessions[id]; x != nil {
				x.suspected = false
			}
		}
	case core.Expire:
		a.expire(c)
	case core.Extend:
		a.extend(c, r)
	case core.SetJob, core.ConfirmRun, core.RetireJob, core.DismissFailures, core.StartFailed, core.ClearRuns, core.ForgetRuns:
		a.jobCommand(c, r)
	case core.ClearRun:
		a.entry.clears = append(a.entry.clears, c)
	case core.Acquire:
		a.acquire(c, r)
	case core.Cancel:
		a.cancel(c, r)
	case core.Release:
		if _, twice := a.entry.released[c.Grant]; !twice {
			a.entry.released[c.Grant] = c
		}
	case core.Revoke:
		if !a.entry.revoked[c.Grant].Free { // a later revoke does not undo a freeing one
			a.entry.revoked[c.Grant] = c
		}
		if c.Now {
			a.entry.now[c.Grant] = true
		}
	case core.RaiseEpoch:
		if r.Status == core.Done {
			a.sessions = map[core.SessionID]*sessionModel{}
		}
	}
}

// expire ends a session only if the command names its current suspicion and its TTL has passed on
// the log's clock.
func (a *audit) expire(c core.Expire) {
	x := a.sessions[c.ID]
	if a.entry.cleared[c.ID] {
		a.ck.Reach(spec.ClearAndExpire)
	}
	switch {
	case x == nil || !x.suspected || x.since != c.Since:
		a.ck.Reach(spec.ExpiryVoided)
	default:
		if age := a.entry.clock - x.since; age < core.Clock(a.ck.ttlOf(c.ID)) {
			a.ck.Violate(spec.TooEarly, "session %d expires %v on the log's clock after it was last heard", a.ck.SessionNumber(c.ID), time.Duration(age))
		}
		if x.suspector != a.entry.term {
			a.ck.Reach(spec.ExpiredByAnother)
		}
		a.entry.expired[c.ID], a.entry.ended[c.ID] = true, true
		delete(a.sessions, c.ID)
	}
}

// events applies the events and checks the invariants after each revision.
func (a *audit) events(all []core.Event) {
	for len(all) > 0 {
		n := 1
		for n < len(all) && all[n].Revision == all[0].Revision {
			n++
		}
		group := all[:n]
		all = all[n:]
		ended := false
		var touched []*lockModel
		for _, e := range group {
			if e.Lock != "" {
				l := a.lock(e.Lock)
				if !slices.Contains(touched, l) {
					touched = append(touched, l)
				}
			}
			ended = a.event(e) || ended
			if a.ck.w.Stopped {
				return
			}
		}
		if ended {
			touched = touched[:0]
			for _, name := range a.names {
				touched = append(touched, a.locks[name])
			}
		}
		for _, l := range touched {
			a.settled(l)
		}
	}
}

// event applies one event, and reports whether a session ended.
func (a *audit) event(e core.Event) (ended bool) {
	switch e.Kind {
	case core.EventOpened:
		if len(a.live) == 0 {
			a.idle = a.ck.w.Now
		}
		a.live[e.Session] = true
	case core.EventEnded:
		a.sessionEnds(e)
		return true
	case core.EventEpoch:
		a.live = map[core.SessionID]bool{}
		a.locks, a.names, a.raised = map[string]*lockModel{}, nil, true
		a.runs, a.runsUnknown = map[string]*runsModel{}, true
		a.ck.deadlines = newDeadlines(a.ck)
	case core.EventQueued:
		a.queued(e)
	case core.EventLeft:
		a.leaves(e)
	case core.EventGranted:
		a.granted(e)
	case core.EventReleased:
		a.grantEnds(e)
	case core.EventRevoked:
		a.revoked(e)
	case core.EventClosed:
		l := a.lock(e.Lock)
		l.closed, l.opens = true, e.OpensAt
		if l.closingUnknown {
			l.wantClosedUntil, l.closingUnknown = max(l.wantClosedUntil, e.OpensAt, 1), false
		}
		a.ck.deadlines.expect(dueReopen, e.Lock, 0, max(0, e.OpensAt-e.Clock))
		if e.Cause == core.CauseLockDelay && len(l.queue) > 0 {
			a.ck.Reach(spec.ClosedWithWaiters)
		}
	case core.EventReopened:
		a.reopens(e)
	case core.EventForgotten:
		a.runForgotten(e)
	}
	if e.Lock != "" {
		a.value(e)
	}
	return false
}

// sessionEnds checks that a session ends by a command that may end it.
func (a *audit) sessionEnds(e core.Event) {
	delete(a.live, e.Session)
	if a.entry.granted[e.Session] {
		a.ck.Reach(spec.GrantedAndEnded)
	}
	if e.Cause == core.CauseExpired && !a.entry.expired[e.Session] {
		a.ck.Violate(spec.TooEarly, "session %d expired without a matching suspicion", a.ck.SessionNumber(e.Session))
	}
	if !a.entry.ended[e.Session] {
		a.ck.Violate(spec.TooEarly, "session %d ended with cause %d without a command", a.ck.SessionNumber(e.Session), e.Cause)
	}
}

func (a *audit) isCancelled(c core.Cancel) bool {
	x := a.sessions[c.Session]
	if x == nil {
		return false
	}
	l := x.lanes[c.Request.Lane]
	return l != nil && l.n == c.Request.N && l.status == core.Cancelled
}

// checkNotHeld checks that a released or cancelled grant is gone.
func (a *audit) checkNotHeld(how string, same func(holder) bool) {
	for _, name := range a.names {
		if i := slices.IndexFunc(a.locks[name].holders, same); i >= 0 && !a.ck.w.Stopped {
			a.ck.Violate(spec.NamesGrant, "grant %d of %s was %s, but is still held", a.locks[name].holders[i].number, name, how)
		}
	}
}

// bounded checks the limit on the grants and waits that one entry ends. A single session may
// exceed it, and the leader could not count acquires of the same entry.
func (a *audit) bounded(e replica.Applied) {
	asked, sum, most := 0, 0, 0
	ended := map[core.SessionID]int{}
	for _, c := range e.Entry.Commands {
		if _, ok := c.(core.Acquire); ok {
			asked++
		}
	}
	for _, ev := range e.Did.Events {
		if ev.Kind != core.EventReleased && ev.Kind != core.EventLeft || !a.entry.ended[ev.Session] || ev.Cause == core.CauseEpoch {
			continue
		}
		ended[ev.Session]++
		sum, most = sum+1, max(most, ended[ev.Session])
	}
	if limit := a.ck.w.EntryEnds + asked; sum-most > limit {
		a.ck.Violate(spec.EntryTooLarge, "entry %d ends %d grants and waits of %d sessions; the limit is %d", e.Entry.Index, sum, len(ended), limit)
	}
}
