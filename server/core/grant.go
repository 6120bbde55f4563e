package core

import "holdfast/internal/planted"

// grantTo makes a grant at a spot that room found; l is the lock as it is to
// be, without this holder. The number is the next of the counter (invariant
// 1), and the session is looked up here, in the command that grants
// (invariant 3).
func (t *step) grantTo(l lock, a *ask, at spot) Result {
	x, live := t.session(a.session)
	number, ok := t.nextNumber()
	if !live || !ok {
		broken("invariant 3: grant of %q to session %d, live %v, number left %v", a.lock, a.session, live, ok)
	}
	g := newGrant(Grant{
		Number: number, Generation: number, Incarnation: t.incarnation, Session: a.session,
		Lock: a.lock, Slot: at.slot, Shared: a.shared, Since: t.clock,
	}, grantRules{terms: a.terms})
	told := &g.Grant
	if at.generation != 0 && !planted.On("A1-token-of-its-own") {
		told.Generation = at.generation // A1: the token of a shared run is its first grant's
	}
	if a.maxHold != 0 {
		told.EndsAt = later(t.clock, a.maxHold)
	}
	t.indexGrant(g)
	x.held++
	t.charge(x.who.owner, 1, Account{Locks: 1})
	t.sessions.ReplaceOrInsert(x)
	t.addHolder(&l, g)
	if a.value != nil {
		t.setValue(&l, a.value, number, 0)
		l.owner = x.who.owner
	}
	if a.occurrence != nil {
		t.startRun(&l, g, a.occurrence, x.who)
	}
	t.putLock(&l)
	t.record(a.session, a.request, a.asked, outcome{status: Granted, grant: told})
	e := grantEvent(EventGranted, g)
	e.Value, e.OnceFor = a.value, a.key()
	t.emitBy(x, &e)
	t.touchGrant(g)
	return t.withAttempt(Result{Status: Granted, Grant: told}, l.job)
}

// began applies the rules that come with the beginning of a grant (B13, B14), after
// its holder was told.
func (t *step) began(a *ask) {
	t.refuseWaiters(a.lock, a.key())
	if a.oncePer != 0 && !a.retryFailed && !planted.On("B13-open-after-the-grant") {
		t.close(a.lock, a.session, CauseOncePer, later(t.clock, share(a.oncePer)))
	}
}

// end says how a grant ended.
type end struct {
	cause     Cause
	by        string
	confirmed bool   // the holder itself said so: no lock-delay (B8)
	failed    bool   // released, but the guarded work did not succeed (B13)
	burnt     uint64 // by the command that ends it
	exit      *Exit
}

// isConfirmed reports whether the holder itself wanted the end.
func (e end) isConfirmed() bool {
	if planted.On("B8-no-delay-after-expiry") && e.cause == CauseExpired || planted.On("B8-no-delay-after-revoke") && e.cause != CauseExpired {
		return true
	}
	return e.confirmed || e.cause == CauseEnded
}

// endGrant ends a grant and what belongs to it: its value (A6), and the rules
// that its end calls for. The caller settles the lock, unless nothing is left of it.
func (t *step) endGrant(g *grant, e end) (lockRemains bool) {
	l := *t.mustLock(g.Lock)
	t.removeGrant(&l, g)
	x := t.mustSession(g.Session)
	x.held--
	t.charge(x.who.owner, -1, Account{Locks: 1})
	t.sessions.ReplaceOrInsert(x)
	ev := grantEvent(EventReleased, g)
	ev.Cause, ev.By, ev.Burnt = e.cause, e.by, e.burnt
	ev.OnceFor, ev.Failed = t.endRun(&l, g, e), e.failed && t.version >= JobsVersion
	t.emitBy(x, &ev)
	t.touchGrant(g)
	if planted.On("D5-changed-in-place") {
		if stored, _ := t.locks.Get(lockEntry{name: g.Lock}); stored.full != nil {
			stored.full.holders = l.holders
		}
	}
	l.sealed = l.sealed && l.holders != 0
	if l.valueGrant == g.Number && !planted.On("A6-value-outlives-its-grant") {
		t.clearValue(&l, g.Session, e.cause)
	}
	if !l.inUse() && !l.stored() && g.grantRules == noRules {
		t.tidy(&l)
		return false
	}
	t.putLock(&l)
	t.refuseWaiters(g.Lock, ev.OnceFor)
	switch {
	case !e.isConfirmed() && g.lockDelay != 0:
		t.close(g.Lock, g.Session, CauseLockDelay, later(t.clock, g.lockDelay))
	case e.cause == CauseReleased && g.retryFailed && planted.On("B13-from-the-end"):
		t.close(g.Lock, g.Session, CauseOncePer, later(t.clock, share(g.oncePer)))
	case e.cause == CauseReleased && (!e.failed || planted.On("B13-failure-closes")) && g.retryFailed:
		t.close(g.Lock, g.Session, CauseOncePer, later(g.Since, share(g.oncePer)))
	}
	return true
}

// grantEvent is an event about g.
func grantEvent(kind EventKind, g *grant) Event {
	return Event{
		Kind: kind, Lock: g.Lock, Grant: g.Number, Token: g.Generation, Slot: g.Slot, Shared: g.Shared,
	}
}
