package core

// grantTo grants a request at the spot that room found, and stores l with the new
// holder. The grant takes the counter's next number, so it is above all earlier ones.
func (t *step) grantTo(l lock, a *ask, at spot) Result {
	x, live := t.session(a.session)
	number, ok := t.nextNumber()
	if !live || !ok {
		broken("invariant 3: grant of %q to session %d, live %v, number left %v", a.lock, a.session, live, ok)
	}
	g := newGrant(Grant{
		Number: number, Generation: number, Incarnation: t.incarnation, Session: a.session,
		Lock: a.lock, Slot: at.slot, Shared: a.shared, Since: t.clock,
	}, grantRules{terms: a.terms, candidate: a.candidate && t.version >= MarksVersion})
	if at.generation != 0 {
		// Shared holders all use the first one's token. With tokens of their own, the
		// newest would fence off the others (A1).
		g.Generation = at.generation
	}
	if a.maxHold != 0 {
		g.EndsAt = later(t.clock, a.maxHold)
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
	t.record(a.session, a.request, a.asked, outcome{status: Granted, grant: &g.Grant})
	e := grantEvent(EventGranted, g)
	e.Value, e.OnceFor = a.value, a.key()
	t.emitBy(x, &e)
	t.touchGrant(g)
	return t.withAttempt(Result{Status: Granted, Grant: &g.Grant}, l.job)
}

// began keeps others from repeating the work of a new grant, under the same once-for
// key or in the same once-per period. It is called after the holder has been answered.
func (t *step) began(a *ask) {
	t.refuseWaiters(a.lock, a.key())
	// With retry-failed, only a success uses up the period, so endGrant closes the lock.
	if a.oncePer != 0 && !a.retryFailed {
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
	return e.confirmed || e.cause == CauseEnded
}

// endGrant removes a grant and the value that it published, and closes the lock if the
// grant's terms require that. If the lock remains, the caller must settle it.
func (t *step) endGrant(g *grant, e end) (lockRemains bool) {
	l := *t.mustLock(g.Lock)
	t.reportEnd(g, l.job.running(), e)
	t.removeGrant(&l, g)
	x := t.mustSession(g.Session)
	x.held--
	t.charge(x.who.owner, -1, Account{Locks: 1})
	t.sessions.ReplaceOrInsert(x)
	ev := grantEvent(EventReleased, g)
	ev.Cause, ev.By, ev.Burnt = e.cause, e.by, e.burnt
	ev.OnceFor = t.endRun(&l, g, e)
	ev.Failed = e.failed && t.version >= JobsVersion
	t.emitBy(x, &ev)
	t.touchGrant(g)

	if l.holders == 0 {
		l.sealed = false // the next holder starts a new generation
	}
	if l.valueGrant == g.Number {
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
		// The holder may still be working, so the next one has to wait (B8).
		t.close(g.Lock, g.Session, CauseLockDelay, later(t.clock, g.lockDelay))
	case e.cause == CauseReleased && !e.failed && g.retryFailed:
		// The period counts from the grant, or each run would delay the next (B13).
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
