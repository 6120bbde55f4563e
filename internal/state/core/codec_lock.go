package core

import (
	"math"
	"slices"
)

func (x *codec) outcome(o *outcome) {
	x.u8((*uint8)(&o.status), uint8(Cancelled), "lane's outcome")
	switch o.status {
	case Granted:
		g := o.grant
		if !x.writing {
			g = new(Grant)
		}
		x.text(&g.Lock, MaxLockName, "lane's lock")
		x.told(g)
		o.grant = g
	case Refused:
		r := new(refusal)
		if x.writing {
			r = o.refusal
		}
		x.refusal(r)
		o.refusal = r
	case Done:
		x.revision(&o.revision, math.MaxInt64, "lane's revision")
	case Waiting, Cancelled:
	default:
		x.corrupt("lane's outcome is %d", o.status)
	}
}

// told is a grant without its lock, which stands elsewhere.
func (x *codec) told(g *Grant) {
	x.u64(&g.Number)
	x.u64(&g.Generation)
	x.u64(&g.Incarnation)
	x.session(&g.Session)
	x.u32(&g.Slot, "slot")
	x.flag(&g.Shared, "shared")
	x.clock(&g.Since, "grant's clock")
	x.clock(&g.EndsAt, "grant's end")
}

func (x *codec) refusal(r *refusal) {
	x.u8((*uint8)(&r.rule), uint8(ruleEnd)-1, "refusal's rule")
	if r.rule == 0 {
		x.corrupt("a refusal has no rule")
	}
	x.text(&r.lock, MaxLockName, "refusal's lock")
	some := r.holder != nil
	x.flag(&some, "refusal's holder")
	if some && x.err == nil {
		h := new(Holder)
		if x.writing {
			h = r.holder
		}
		x.text(&h.Lock, MaxLockName, "holder's lock")
		x.told(&h.Grant)
		x.text(&h.Label, MaxLabel, "holder's label")
		x.text(&h.Host, MaxLabel, "holder's host")
		if !x.writing {
			r.holder = h
		}
	}
	n := uint64(r.waiters)
	x.below(&n, MaxWaiters, "refusal's waiters")
	if !x.writing {
		r.waiters = int(n)
	}
	x.clock(&r.opensAt, "refusal's opening")
	x.revision(&r.revision, math.MaxInt64, "refusal's revision")
	x.u32(&r.limit, "refusal's limit")
	if r.rule != ruleKeyUsed {
		return
	}
	if run := x.run(r.run, 0); !x.writing {
		r.run = run
	}
}

func (x *codec) stateLocks(s *State) {
	x.what, x.nth = "locks", 0
	n := x.count(s.locks.Len(), math.MaxInt32, "locks")
	if x.writing {
		s.eachLock("", func(l *lock) bool {
			x.oneLock(s, *l)
			return x.err == nil
		})
		return
	}
	before := ""
	for i := 1; i <= n && x.err == nil; i++ {
		x.what, x.nth = "lock", i
		before = x.oneLock(s, lock{name: before})
	}
	if x.what, x.nth = "holder", 0; x.err == nil {
		x.indexGrants(s)
	}
}

// oneLock writes or reads a lock with its holders and its queue, and returns its name.
// When reading, l.name is the name of the previous lock, which must sort before it.
func (x *codec) oneLock(s *State, l lock) string {
	before := l.name
	x.text(&l.name, MaxLockName, "name")
	if x.reading() && (l.name <= before || !nameFits(l.name)) {
		x.corrupt("%s, or names are not in order", rules[ruleName].text)
	}
	x.revision(&l.created, s.revision, "creation")
	x.u32(&l.limit, "limit")
	x.flag(&l.sealed, "sealed")
	hasValue := l.hasValue()
	x.flag(&hasValue, "has a value")
	if hasValue {
		x.revision(&l.modified, s.revision, "modification")
		x.value(&l.value, MaxValue, "value")
		x.u64(&l.valueGrant)
		x.session(&l.valueSession)
	}
	closed := l.closed()
	x.flag(&closed, "closed")
	if closed {
		x.revision(&l.closing, s.revision, "closing")
		x.u8((*uint8)(&l.cause), uint8(CauseOncePer), "closing's cause")
		x.clock(&l.opensAt, "opening")
		x.period(&l)
	}
	if (hasValue || closed) && x.format >= PolicyVersion {
		x.owner(&l.owner)
	}
	if x.reading() && (hasValue != l.hasValue() || hasValue != (l.value != nil) || closed != l.closed()) {
		x.corrupt("revision 0 of a value or a closing, or no value")
	}
	if x.reading() && l.valueSession != 0 {
		s.bound.ReplaceOrInsert(bond{session: l.valueSession, lock: l.name})
		x.belong(s, l.valueSession, func(v *session) { v.bound++ })
	}
	x.runsOf(s, &l)
	x.holdersOf(s, &l)
	x.queueOf(s, &l)
	if x.reading() {
		s.putLock(&l)
	}
	return l.name
}

// belong counts one more thing of a session that was read before.
func (x *codec) belong(s *State, id SessionID, count func(*session)) {
	v, ok := s.session(id)
	if !ok {
		x.corrupt("belongs to unknown session %d", id)
		return
	}
	count(&v)
	s.sessions.ReplaceOrInsert(v)
}

func (x *codec) holdersOf(s *State, l *lock) {
	n := x.count(int(l.holders), math.MaxInt32, "holders")
	if x.writing {
		s.eachHolderOf(l, func(g *grant) bool {
			x.oneHolder(*g.grantRules, g.Grant)
			return x.err == nil
		})
		return
	}
	var last *grant
	for i := 0; i < n && x.err == nil; i++ {
		g := newGrant(x.oneHolder(grantRules{}, Grant{Lock: l.name}))
		if x.err != nil {
			return
		}
		if last != nil && !grantLockLess(last, g) {
			x.corrupt("holders are not in order")
			return
		}
		if len(x.grants) == cap(x.grants) {
			x.grants = slices.Grow(x.grants, len(x.grants)) // append would grow it by a quarter
		}
		x.grants = append(x.grants, g.byNumber())
		s.addHolder(l, g)
		last = g
	}
}

func (x *codec) oneHolder(g grantRules, told Grant) (Grant, grantRules) {
	x.told(&told)
	x.terms(&g.terms)
	x.flag(&g.revoked, "revoked")
	if g.revoked {
		x.clock(&g.revokedAt, "revocation")
		x.u8((*uint8)(&g.cause), uint8(ByMaxHold), "revocation's cause")
		x.text(&g.by, MaxLabel, "revocation's operator")
		x.u64(&g.burnt)
	}
	if x.format >= MarksVersion {
		x.flag(&g.candidate, "candidate")
		x.flag(&g.overdue, "overdue")
	}
	return told, g
}

func (x *codec) terms(t *terms) {
	x.length(&t.lockDelay, "lock-delay")
	x.length(&t.oncePer, "once-per")
	x.length(&t.maxHold, "maximum hold")
	x.flag(&t.retryFailed, "retry-failed")
}

func (x *codec) queueOf(s *State, l *lock) {
	n := x.count(int(l.waiters), MaxWaiters, "waiters")
	if n == 0 {
		return
	}
	if x.writing {
		ascendFrom(s.waits.Tree, &wait{ask: ask{lock: l.name}}, func(w *wait) bool {
			if w.lock == l.name {
				x.oneWait(*w, s)
			}
			return w.lock == l.name && x.err == nil
		})
		return
	}
	last := Revision(0)
	for i := 0; i < n && x.err == nil; i++ {
		w := x.oneWait(wait{ask: ask{lock: l.name, limit: l.limit}}, s)
		if x.err != nil {
			return
		}
		if w.ticket <= last || s.waitsBySess.Has(w) {
			x.corrupt("a queue is not in order, or one lane waits twice")
			return
		}
		n, _ := s.lanes.Get(lane{session: w.session, lane: w.request.Lane})
		w.asked = n.asked // [State.Check] sees whether it is the lane's last request
		x.belong(s, w.session, func(v *session) { v.waiting++ })
		s.indexWait(w)
		l.waiters++
		last = w.ticket
	}
}

func (x *codec) oneWait(w wait, s *State) *wait {
	x.session(&w.session)
	x.request(&w.request)
	x.flag(&w.shared, "shared")
	x.value(&w.value, MaxValue, "waiter's value")
	x.terms(&w.terms)
	x.revision(&w.ticket, s.revision, "ticket")
	x.clock(&w.since, "waiter's clock")
	x.occurrence(&w.ask)
	if x.format >= ConfirmVersion {
		x.flag(&w.candidate, "candidate")
	}
	if x.format >= LimitsVersion {
		x.u32(&w.limit, "waiter's limit")
	}
	return &w
}

// stateEvents writes or reads the recent events. Their revisions are consecutive and
// end at the current one, so only the number of revisions is stored.
func (x *codec) stateEvents(s *State) {
	x.what, x.nth = "events", 0
	groups := uint64(0)
	if first, ok := s.events.oldest(); ok {
		groups = uint64(s.revision-first.Revision) + 1
	}
	x.below(&groups, uint64(s.revision), "number of revisions with events")
	if x.writing {
		s.events.each(func(r *record) bool {
			if r.place == 0 {
				x.count(int(r.of), math.MaxInt32, "events")
			}
			x.event(r.Event)
			return x.err == nil
		})
		return
	}
	for rev := s.revision - Revision(groups) + 1; rev <= s.revision && x.err == nil; rev++ {
		x.nth = int(rev)
		n := x.count(0, math.MaxInt32, "events")
		if n == 0 {
			x.corrupt("revision without events")
		}
		for i := 0; i < n && x.err == nil; i++ {
			e := x.event(Event{Revision: rev})
			s.events.add(&record{Event: e, place: int32(i), of: int32(n)})
		}
	}
}

func (x *codec) event(e Event) Event {
	x.clock(&e.Clock, "clock")
	x.u8((*uint8)(&e.Kind), uint8(lastEventKind(x.format)), "kind")
	x.u8((*uint8)(&e.Cause), uint8(CauseEpoch), "cause")
	x.text(&e.Lock, MaxLockName, "lock")
	x.session(&e.Session)
	x.text(&e.Label, MaxLabel, "label")
	x.text(&e.Host, MaxLabel, "host")
	x.u64(&e.Grant)
	x.u64(&e.Token)
	x.u32(&e.Slot, "slot")
	x.flag(&e.Shared, "shared")
	x.u64(&e.Burnt)
	x.value(&e.Value, MaxValue, "value")
	x.clock(&e.OpensAt, "opening")
	x.text(&e.By, MaxLabel, "operator")
	if x.format >= JobsVersion {
		x.text(&e.OnceFor, MaxRunKey, "run's key")
		x.flag(&e.Failed, "failed")
	}
	if x.format >= SchedulesVersion {
		x.signed(&e.UnixMilli)
	}
	if e.Kind == EventAudit {
		var c AuditCall
		if e.Audit != nil {
			c = *e.Audit
		}
		x.auditCall(&c, MaxLabel, 255)
		e.Audit = &c
	}
	if e.Kind == EventRefused {
		var r RefusedToken
		if e.Refused != nil {
			r = *e.Refused
		}
		x.refused(&r, MaxLabel, MaxLockName)
		e.Refused = &r
	}
	return e
}
