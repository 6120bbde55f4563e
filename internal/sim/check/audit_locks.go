package check

import (
	"cmp"
	"slices"
	"time"

	"holdfast/internal/sim/spec"
	"holdfast/internal/sim/workload"
	"holdfast/internal/state/core"
)

// A lockModel is the state of a lock according to the events.
type lockModel struct {
	name    string
	config  *workload.Lock
	holders []holder
	queue   []waiter
	sealed  bool
	closed  bool
	opens   core.Clock // if closed
	// wantClosedUntil is what the rules require; 0 if the lock should be open.
	wantClosedUntil core.Clock
	// closingUnknown is set after the epoch was raised.
	closingUnknown bool
	// refundable is set while the current command has cancelled the grant that began a period.
	refundable bool
	// valueOf is the grant with which the value ends, or 0.
	valueOf uint64
}

type holder struct {
	number, token uint64
	session       core.SessionID
	request       requestID
	slot          uint32
	limit         int
	shared        bool
	since         core.Clock
	revoked       bool
	revokedAt     core.Clock
}

type waiter struct {
	requestID
	shared bool
}

func (l *lockModel) limit() int {
	if l.config == nil {
		return 1
	}
	return max(1, int(l.config.Limit))
}

// limitOf returns the limit of a request for l.
func (a *audit) limitOf(l *lockModel, at requestID) int { return cmp.Or(a.limits[at], l.limit()) }

// hasRoom reports whether one more holder fits, ignoring the queue.
func (l *lockModel) hasRoom(shared bool, limit int) bool {
	switch {
	case l.closed:
		return false
	case len(l.holders) == 0:
		return true
	case limit > 1:
		return l.holders[0].limit == limit && len(l.holders) < limit
	}
	return shared && l.holders[0].shared && !l.sealed
}

// holder returns the index of a grant among the holders, or -1.
func (l *lockModel) holder(number uint64) int {
	return slices.IndexFunc(l.holders, func(h holder) bool { return h.number == number })
}

func (a *audit) queued(e core.Event) {
	l := a.lock(e.Lock)
	if len(a.entry.joined) == 0 || a.entry.joined[0].session != e.Session {
		a.ck.Violate(spec.OneRequest, "session %d joined the queue of %s without a new request", a.ck.SessionNumber(e.Session), e.Lock)
		return
	}
	if !a.live[e.Session] {
		a.ck.Violate(spec.EndedOwner, "session %d joined the queue of %s although it has ended", a.ck.SessionNumber(e.Session), e.Lock)
	}
	if e.Shared && l.sealed {
		a.ck.Reach(spec.RevokedGeneration)
	}
	l.queue = append(l.queue, waiter{a.entry.joined[0], e.Shared})
	a.entry.joined = a.entry.joined[1:]
}

// leaves removes a request from its queue without a grant.
func (a *audit) leaves(e core.Event) {
	l := a.lock(e.Lock)
	i := slices.IndexFunc(a.entry.left, func(n core.Notice) bool { return n.Session == e.Session })
	if i < 0 {
		a.ck.Violate(spec.OneRequest, "session %d left the queue of %s without a notice", a.ck.SessionNumber(e.Session), e.Lock)
		return
	}
	at := requestID{e.Session, a.entry.left[i].Request}
	a.entry.left = slices.Delete(a.entry.left, i, i+1)
	n := len(l.queue)
	l.queue = slices.DeleteFunc(l.queue, func(w waiter) bool { return w.requestID == at })
	if len(l.queue) == n {
		a.ck.Violate(spec.OneRequest, "request %v of session %d left the queue of %s but was not queued", at.request, a.ck.SessionNumber(e.Session), e.Lock)
	}
	if e.Cause == core.CauseClosed {
		a.ck.Reach(spec.RefusedInQueue)
	}
}

// granted checks that a grant goes to a live session, in queue order, while the lock is open.
func (a *audit) granted(e core.Event) {
	l, ck := a.lock(e.Lock), a.ck
	by, asked := a.entry.requester[e.Grant]
	switch {
	case !asked || by.session != e.Session:
		ck.Violate(spec.OneRequest, "grant %d of %s to session %d, which no request asked for", e.Grant, e.Lock, ck.SessionNumber(e.Session))
	case !a.live[e.Session]:
		ck.Violate(spec.EndedOwner, "grant %d of %s to session %d, which has ended", e.Grant, e.Lock, ck.SessionNumber(e.Session))
	case l.closed:
		ck.Violate(spec.Closing, "grant %d of %s, which is closed until %v, at %v", e.Grant, e.Lock, time.Duration(l.opens), time.Duration(e.Clock))
	}
	if a.entry.direct[e.Grant] {
		if len(l.queue) > 0 {
			ck.Violate(spec.QueueOrder, "grant %d of %s went to session %d, past %d waiters", e.Grant, e.Lock, ck.SessionNumber(e.Session), len(l.queue))
		}
	} else if len(l.queue) == 0 || l.queue[0].requestID != by {
		ck.Violate(spec.QueueOrder, "grant %d of %s to session %d, which is not the head of the queue", e.Grant, e.Lock, ck.SessionNumber(e.Session))
	} else {
		l.queue = l.queue[1:]
	}
	if ck.w.Stopped {
		return
	}
	limit := a.limitOf(l, by)
	a.fits(l, e, limit)
	a.runStarts(e, by)
	l.closingUnknown = false
	ck.history.logged(e, by, limit, ck.w.Now)
	l.holders = append(l.holders, holder{
		number: e.Grant, token: e.Token, session: e.Session, request: by, slot: e.Slot, shared: e.Shared, since: e.Clock,
		limit: limit,
	})
	if e.Shared {
		if a.entry.shared[e.Revision]++; a.entry.shared[e.Revision] == 2 {
			ck.Reach(spec.SharedBatch)
		}
	}
	if p := l.config; p != nil {
		if p.OncePer > 0 && !p.RetryFailed {
			l.close(e.Clock + core.Clock(p.OncePer-p.OncePer/10))
		}
		if p.MaxHold > 0 {
			ck.deadlines.expect(dueRevoke, e.Lock, e.Grant, core.Clock(p.MaxHold))
		}
	}
}

// fits checks that a grant is compatible with the holders, and has the right token.
func (a *audit) fits(l *lockModel, e core.Event, limit int) {
	token, other := e.Grant, false
	for _, h := range l.holders {
		switch {
		case limit > 1:
			other = other || h.slot == e.Slot || h.limit != limit
		case !e.Shared || !h.shared:
			other = true
		default:
			token = h.token
		}
	}
	switch {
	case other || len(l.holders) >= limit && !e.Shared || int(e.Slot) >= limit:
		a.ck.Violate(spec.OneHolder, "grant %d of %s, slot %d, conflicts with %d holders", e.Grant, e.Lock, e.Slot, len(l.holders))
	case l.sealed:
		a.ck.Violate(spec.OneHolder, "grant %d of %s joined a revoked generation", e.Grant, e.Lock)
	case e.Token != token:
		a.ck.Violate(spec.OneHolder, "grant %d of %s has token %d, but its generation has %d", e.Grant, e.Lock, e.Token, token)
	}
}

// close records that the lock must be closed. The later of two closings counts.
func (l *lockModel) close(until core.Clock) { l.wantClosedUntil = max(l.wantClosedUntil, until, 1) }

// grantEnds checks that a grant ends by a command that names it or with its session, not too
// early, and not while its client relies on it.
func (a *audit) grantEnds(e core.Event) {
	l, ck := a.lock(e.Lock), a.ck
	i := l.holder(e.Grant)
	if i < 0 {
		ck.Violate(spec.NamesGrant, "grant %d of %s ended but was not held", e.Grant, e.Lock)
		return
	}
	h := l.holders[i]
	l.holders = slices.Delete(l.holders, i, i+1)
	rel, released := a.entry.released[e.Grant]
	rev, revoked := a.entry.revoked[e.Grant]
	named := true
	switch e.Cause {
	case core.CauseReleased:
		named = released && rel.Session == h.session
		if h.revoked {
			ck.Reach(spec.RevokeAcknowledged)
		}
	case core.CauseCancelled:
		named = a.entry.dropped[e.Grant]
	case core.CauseExpired, core.CauseEnded, core.CauseEpoch:
		named = !a.live[h.session]
	case core.CauseOperator, core.CauseMaxHold:
		named = !a.live[h.session] || revoked && rev.Lock == e.Lock && (rev.Now || rev.Free || a.entry.now[e.Grant])
	}
	if !named {
		ck.Violate(spec.NamesGrant, "grant %d of %s ended with cause %d, but no command names it", e.Grant, e.Lock, e.Cause)
	}
	a.freed(l, h, e)
	a.closes(l, h, e, rel.Failed)
	a.runEnds(e, h, rel.Failed)
	if len(l.holders) == 0 {
		l.sealed = false
	} else if a.entry.now[e.Grant] && h.shared && e.Cause == core.CauseOperator {
		// With another cause, the grant ended earlier in the entry and the revoke was refused.
		l.sealed = true
	}
	ck.deadlines.met(dueRevoke, e.Lock, e.Grant)
	if h.revoked {
		ck.deadlines.met(dueFree, e.Lock, e.Grant)
	}
	ck.grantOver(e, a.entry.now[e.Grant])
}

// freed checks that a politely revoked grant is freed no earlier than a TTL later.
func (a *audit) freed(l *lockModel, h holder, e core.Event) {
	if e.Cause != core.CauseOperator && e.Cause != core.CauseMaxHold || !a.live[h.session] || a.entry.now[e.Grant] {
		return
	}
	a.ck.Reach(spec.RevokeForced)
	if !h.revoked || e.Clock-h.revokedAt < core.Clock(a.ck.ttlOf(h.session)) {
		a.ck.Violate(spec.TooEarly, "grant %d of %s was freed only %v after it was revoked", e.Grant, l.name, time.Duration(e.Clock-h.revokedAt))
	}
}

// closes applies lock-delay and once-per to the end of a grant.
func (a *audit) closes(l *lockModel, h holder, e core.Event, failed bool) {
	p := l.config
	if p == nil {
		return
	}
	confirmed := e.Cause == core.CauseReleased || e.Cause == core.CauseCancelled || e.Cause == core.CauseEnded
	switch {
	case !confirmed && p.Delay > 0:
		l.close(e.Clock + core.Clock(p.Delay))
	case e.Cause == core.CauseCancelled && p.OncePer > 0 && !h.shared && l.limit() == 1:
		l.refundable = true
	case e.Cause == core.CauseReleased && !failed && p.RetryFailed:
		l.close(h.since + core.Clock(p.OncePer-p.OncePer/10))
	}
}

// revoked checks that a grant is revoked by a command that names it.
func (a *audit) revoked(e core.Event) {
	l, ck := a.lock(e.Lock), a.ck
	i := l.holder(e.Grant)
	r, ok := a.entry.revoked[e.Grant]
	if i < 0 || !ok || r.Lock != e.Lock {
		ck.Violate(spec.NamesGrant, "grant %d of %s was revoked, but no command names it", e.Grant, e.Lock)
		return
	}
	h := &l.holders[i]
	h.revoked, h.revokedAt = true, e.Clock
	l.sealed = l.sealed || h.shared && e.Burnt != 0
	if e.Burnt == 0 {
		ck.Violate(spec.NamesGrant, "grant %d of %s was revoked without a revocation token", e.Grant, e.Lock)
	}
	if e.Cause == core.CauseMaxHold && l.config != nil {
		ck.Reach(spec.MaximumReached)
		if age := e.Clock - h.since; age < core.Clock(l.config.MaxHold) {
			ck.Violate(spec.TooEarly, "grant %d of %s was revoked after %v, but its maximum hold is %v", e.Grant, e.Lock, time.Duration(age), l.config.MaxHold)
		}
	}
	ck.deadlines.met(dueRevoke, e.Lock, e.Grant)
	ck.deadlines.expect(dueFree, e.Lock, e.Grant, core.Clock(ck.ttlOf(h.session)))
}

// reopens checks that a lock does not open early.
func (a *audit) reopens(e core.Event) {
	l := a.lock(e.Lock)
	if !l.closingUnknown && !l.closed || e.Clock < l.opens && !l.refundable {
		a.ck.Violate(spec.Closing, "%s opens at %v, but was closed until %v", e.Lock, time.Duration(e.Clock), time.Duration(l.opens))
	}
	a.ck.deadlines.met(dueReopen, e.Lock, 0)
	l.closed, l.opens, l.wantClosedUntil, l.closingUnknown = false, 0, 0, false
}

// settled checks a lock after a command: its holders and waiters have sessions, it is closed as
// the rules require, and its first waiter cannot be granted.
func (a *audit) settled(l *lockModel) {
	ck := a.ck
	l.refundable = false
	for _, h := range l.holders {
		if !a.live[h.session] {
			ck.Violate(spec.EndedOwner, "grant %d of %s belongs to session %d, which has ended", h.number, l.name, ck.SessionNumber(h.session))
			return
		}
	}
	for _, q := range l.queue {
		if !a.live[q.session] {
			ck.Violate(spec.EndedOwner, "session %d waits for %s although it has ended", ck.SessionNumber(q.session), l.name)
			return
		}
	}
	a.valueEnds(l)
	until := core.Clock(0)
	if l.closed {
		until = max(l.opens, 1)
	}
	if l.closingUnknown {
		return
	}
	if l.config != nil && until != l.wantClosedUntil {
		ck.Violate(spec.Closing, "%s is closed until %v, but should be until %v", l.name, time.Duration(until), time.Duration(l.wantClosedUntil))
	}
	if len(l.queue) > 0 && l.hasRoom(l.queue[0].shared, a.limitOf(l, l.queue[0].requestID)) {
		ck.Violate(spec.HeadWaits, "%s has room, but session %d still waits at the head of its queue", l.name, ck.SessionNumber(l.queue[0].session))
	}
}

// value checks an event about a lock's value. A put with a token needs a holder's token.
func (a *audit) value(e core.Event) {
	l := a.lock(e.Lock)
	switch {
	case e.Kind == core.EventGranted && e.Value != nil:
		l.valueOf = e.Grant
	case e.Kind == core.EventPut && e.Token == 0:
		l.valueOf = 0
	case e.Kind == core.EventPut:
		a.ck.Reach(spec.ValueByToken)
		if !l.closingUnknown && !slices.ContainsFunc(l.holders, func(h holder) bool { return h.token == e.Token }) {
			a.ck.Violate(spec.StaleValue, "a value of %s was put with token %d, which no holder has", e.Lock, e.Token)
		}
	case e.Kind == core.EventDeleted:
		l.valueOf = 0
		if used := len(l.holders) + len(l.queue); e.Cause == core.CauseDeleted && used > 0 {
			a.ck.Violate(spec.UsedDeleted, "%s was deleted with %d holders or waiters", e.Lock, used)
		}
	}
}

// valueEnds checks, after a command, that no grant's value outlives it.
func (a *audit) valueEnds(l *lockModel) {
	if n := l.valueOf; n != 0 && !slices.ContainsFunc(l.holders, func(h holder) bool { return h.number == n }) {
		a.ck.Violate(spec.OrphanValue, "the value of %s came with grant %d, which has ended", l.name, n)
	}
}
