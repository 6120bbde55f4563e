package core

// spot is where a lock has room: a slot, and the generation that a shared
// holder joins there (0: it begins a new one).
type spot struct {
	slot       uint32
	generation uint64
}

// room is the rule of mutual exclusion (invariant 2). It reports whether the lock can
// take one more holder now, and where. The caller checks whose turn it is.
func (s *State) room(l *lock, shared bool, limit uint32) (at spot, ok bool) {
	switch {
	case l.closed():
		// Nobody gets the lock during a lock-delay or a once-per period.
		return spot{}, false
	case l.holders == 0:
		return spot{}, true
	case l.limit != limit:
		// A request with another limit waits until all holders have left.
		return spot{}, false
	case l.limit > 1:
		// A semaphore gives each holder a slot of its own.
		if uint32(l.holders) >= l.limit {
			return spot{}, false
		}
		return spot{slot: s.freeSlot(l.name)}, true
	case !shared:
		// A writer holds the lock alone.
		return spot{}, false
	case l.sealed:
		// One of the readers was revoked, so gates may already refuse the token that
		// a new reader would share with them (B11).
		return spot{}, false
	}
	first, ok := s.firstHolder(l.name)
	if !ok {
		broken("lock %q counts %d holders and has none", l.name, l.holders)
	}
	// A reader joins other readers, but never a writer.
	return spot{generation: first.Generation}, first.Shared
}

// freeSlot returns the lowest slot that nobody holds.
func (s *State) freeSlot(name string) (free uint32) {
	s.eachHolder(name, func(g *grant) bool {
		if g.Slot != free {
			return false // holders come in slot order, so this is the first gap
		}
		free++
		return true
	})
	return free
}

// settle grants the lock to its waiters in queue order, until one does not fit, and drops
// the lock if it is unused. Every command that may have made room must call it, because
// nothing else wakes a waiter (invariants 4 and 5).
func (t *step) settle(name string) {
	for {
		l, ok := t.lock(name)
		if !ok {
			return
		}
		if l.waiters == 0 {
			t.tidy(l)
			return
		}
		head := t.head(name)
		t.adoptLimit(l, head)
		at, ok := t.room(l, head.shared, head.limit)
		switch {
		case !ok:
			return
		case t.counterFull():
			r := t.about(ruleCounterFull, l)
			t.leave(head, CauseClosed, outcome{status: Refused, refusal: r})
		default:
			t.unqueue(head)
			granted := t.grantTo(*t.mustLock(name), &head.ask, at)
			t.notify(head, granted)
			t.began(&head.ask)
		}
	}
}

// tidy drops what a lock without waiters no longer needs.
func (t *step) tidy(l *lock) {
	if l.holders != 0 {
		return
	}
	if !l.stored() {
		// Tokens come from one counter for all locks, so they keep rising if this lock
		// is created again (A2).
		old, _ := t.locks.Delete(lockEntry{name: l.name})
		t.chargeLock(old.full, -1) // the stored entry may still have its value
		return
	}
	if l.limit != 0 {
		next := *l
		next.limit = 0 // the next acquire chooses the limit
		t.putLock(&next)
	}
}

// head returns the first of a queue that is not empty.
func (s *State) head(name string) *wait {
	w, ok := firstFrom(s.waits.Tree, &wait{ask: ask{lock: name}})
	if !ok || w.lock != name {
		broken("lock %q counts waiters and has none", name)
	}
	return w
}

// indexWait adds a wait to the trees that find it.
func (s *State) indexWait(w *wait) {
	s.waits.ReplaceOrInsert(w)
	s.waitsBySess.ReplaceOrInsert(w)
	if w.occurrence != nil {
		s.waitsByKey.ReplaceOrInsert(w)
	}
}

// unqueue takes a wait out of its queue.
func (t *step) unqueue(w *wait) {
	t.waits.Delete(w)
	t.waitsBySess.Delete(w)
	if w.occurrence != nil {
		t.waitsByKey.Delete(w)
	}
	l := *t.mustLock(w.lock)
	l.waiters--
	t.putLock(&l)
	x := t.mustSession(w.session)
	x.waiting--
	t.charge(x.who.owner, -1, w.account())
	t.sessions.ReplaceOrInsert(x)
}

// leave takes a wait out of its queue without a grant and tells its session.
// The caller settles the lock.
func (t *step) leave(w *wait, cause Cause, o outcome) {
	t.unqueue(w)
	t.record(w.session, w.request, w.asked, o)
	t.emitOf(w.session, Event{Kind: EventLeft, Cause: cause, Lock: w.lock, Shared: w.shared})
	t.notify(w, o.result())
}

// notify tells the final result of a request that waited.
func (t *step) notify(w *wait, r Result) {
	t.out.Notices = append(t.out.Notices, Notice{Session: w.session, Request: w.request, Result: r})
}

// place returns the place of w in its queue, 1 for the head. It costs the
// length of the queue before w; where that is above budget it returns 0, for
// "not counted".
func (s *State) place(w *wait, budget int) int {
	place, found := 0, false
	if budget <= 0 {
		return 0
	}
	ascendFrom(s.waits.Tree, &wait{ask: ask{lock: w.lock}}, func(x *wait) bool {
		place++
		found = x == w
		return !found && place < budget
	})
	if !found {
		return 0
	}
	return place
}
