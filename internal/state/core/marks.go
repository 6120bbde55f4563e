package core

// Marks tell a monitor which long holds and waits are intended, and which are not. They change no decision.

// MarksVersion is the cluster version from which a grant has marks.
const MarksVersion = 13

// A Kind says whether a request is meant to last. The PostgreSQL engine uses the same names.
type Kind string

// The kinds of requests.
const (
	KindUnknown   Kind = "" // a grant below [MarksVersion]
	KindPlain     Kind = "plain"
	KindCandidate Kind = "candidate" // it is in an election, or has a value and still waits
	KindStandby   Kind = "standby"   // it waits to retry the key that is running, in case that run fails
)

// MarkOverdue says that a holder has outlasted the time that its work should take. It does
// nothing unless the session holds the grant.
type MarkOverdue struct {
	Session SessionID
	Grant   uint64
}

func (MarkOverdue) command() {}

func (t *step) markOverdue(c MarkOverdue) Result {
	g, held := t.grant(c.Grant)
	if held && g.Session == c.Session && t.version >= MarksVersion {
		next := grant{g.Grant, new(*g.grantRules)}
		next.overdue = true
		t.replaceGrant(g, &next)
	}
	return Result{Status: Done}
}

func (s *State) kindOfGrant(g *grant) Kind {
	switch {
	case s.version < MarksVersion:
		return KindUnknown
	case g.candidate:
		return KindCandidate
	}
	return KindPlain
}

func (s *State) kindOfWait(w *wait) Kind {
	if w.candidate || w.value != nil {
		return KindCandidate
	}
	if w.occurrence != nil {
		if running := s.mustLock(w.lock).job.running(); running != nil && running.Key == w.key() {
			return KindStandby
		}
	}
	return KindPlain
}

// EachOverdueHolder calls fn for the grants that are marked as overdue, the oldest first.
func (s *State) EachOverdueHolder(fn func(HolderView)) {
	s.grants.Ascend(func(e grantEntry) bool {
		if e.g.overdue {
			fn(s.holderView(e.g))
		}
		return true
	})
}
