package core

import (
	"fmt"
	"slices"
)

// Apply applies one entry of the log and says all that it did. Each entry is
// applied once, in the order of the log; gaps in the index are allowed (raft's
// own entries carry no commands, D9). An error is a *[HaltError]: the replica
// must stop, and the state must not be used any more. Panics never reach the
// caller.
//
// What Apply returns is the caller's, except for grants and the bytes of
// values, which are read only.
func (s *State) Apply(e Entry) (a Applied, err error) {
	if err := s.ApplyInto(&a, e); err != nil {
		return Applied{}, err
	}
	return a, nil
}

// ApplyInto is [State.Apply] that overwrites a and reuses the memory of its slices.
// After an error a means nothing.
func (s *State) ApplyInto(a *Applied, e Entry) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = haltFrom(r, e.Index)
		}
	}()
	*a = Applied{
		Results: emptied(a.Results), Notices: emptied(a.Notices), Events: emptied(a.Events),
		Sessions: emptied(a.Sessions), Grants: emptied(a.Grants), Locks: emptied(a.Locks), Endings: emptied(a.Endings),
	}
	if e.Index <= s.index {
		return &HaltError{Index: e.Index, Kind: ErrOutOfOrder, Msg: fmt.Sprintf("entry %d has already been applied", s.index)}
	}
	// A replica that skipped an unknown command would diverge from those that know it.
	// It halts instead, before any part of the entry takes effect (D9).
	for _, c := range e.Commands {
		if !s.knows(c) {
			return &HaltError{Index: e.Index, Kind: ErrUnknownCommand, Msg: fmt.Sprintf("%T: start a newer binary", c)}
		}
	}
	s.index = e.Index
	// The clock never goes back, although Raft's own entries carry no time (B2).
	s.clock = max(s.clock, e.Header.Clock)
	a.Results = slices.Grow(a.Results, len(e.Commands))
	t := step{State: s, out: a}
	for _, c := range e.Commands {
		a.Results = append(a.Results, t.run(c))
		t.finish()
	}
	return nil
}

// emptied returns a slice for reuse, or nil if one large entry has made it too long to keep.
func emptied[T any](s []T) []T {
	if cap(s) > 4096 {
		return nil
	}
	clear(s)
	return s[:0]
}

// A step applies the commands of one entry, one after the other.
type step struct {
	*State
	out        *Applied
	firstEvent int // index in out.Events of the present command's first event
}

// run applies one command.
func (t *step) run(c Command) Result {
	switch c := c.(type) {
	case Open:
		return t.open(c)
	case End:
		return t.end(c)
	case Suspect:
		return t.suspect(c)
	case Clear:
		return t.clear(c)
	case Expire:
		return t.expire(c)
	case Acquire:
		return t.acquire(c)
	case Cancel:
		return t.cancel(c)
	case Release:
		return t.release(c)
	case Revoke:
		return t.revoke(c)
	case Reopen:
		return t.reopen(c)
	case EndPeriod:
		return t.endPeriod(c)
	case Put:
		return t.put(c)
	case Delete:
		return t.delete(c)
	case Tick:
		return Result{Status: Done}
	case RaiseEpoch:
		return t.raiseEpoch(c)
	case SetVersion:
		return t.setVersion(c)
	case Members:
		return t.setMembers(c)
	case Audit:
		return t.audit(c)
	case TokenRefused:
		return t.refused(c)
	case SetPolicy:
		return t.setPolicy(c)
	case Adopt:
		return t.adopt(c)
	case ClearRun:
		return t.clearRun(c)
	case ForgetRuns:
		return t.forgetRuns(c)
	case Extend:
		return t.extend(c)
	case MarkOverdue:
		return t.markOverdue(c)
	case ConfirmRun:
		return t.confirmRun(c)
	case SetTime, SetJob, DeclareJob, RetireJob, DismissFailures, StartFailed, ClearRuns:
		return t.runScheduleCommand(c)
	case KVTxn, KVCompact, OpenLease, RevokeLease, SetEtcdURL, BindLease, ExtendLogin:
		return t.runKeys(c)
	}
	broken("command %T has no handler", c)
	return Result{}
}

// knows reports whether this code has a rule for a command. A state that was told
// to support less than the code does knows no more than a release of that time.
func (s *State) knows(c Command) bool { return kindOf(c) != 0 && VersionOf(c) <= s.supports }

// nextNumber burns the next grant number (invariant 1); ok is false when the
// counter is full, which never carries into the epoch (A2).
func (s *State) nextNumber() (n uint64, ok bool) {
	if s.counterFull() {
		return 0, false
	}
	s.counter++
	return s.LastNumber(), true
}

func (s *State) counterFull() bool { return s.counter >= MaxCounter }

// VersionOf returns the cluster version that a command needs; 0 for one that
// this code does not know. A node refuses a command above [State.Version]
// before it proposes it, with [TooNew] (invariant 9).
func VersionOf(c Command) uint32 {
	switch kindOf(c) {
	case 0:
		return 0
	case kindAudit:
		return auditVersion
	case kindTokenRefused:
		return refusedVersion
	case kindEndPeriod:
		return periodVersion
	case kindKVTxn, kindKVCompact, kindOpenLease, kindRevokeLease, kindSetEtcdURL:
		return KeyspaceVersion
	case kindSetPolicy, kindAdopt, kindOwnedOpen, kindGuardedPut:
		return PolicyVersion
	case kindCredentialOpen, kindCredentialLease, kindCredentialAdopt, kindBindLease, kindExtendLogin:
		return RotationVersion
	case kindJobAcquire, kindClearRun, kindForgetRuns, kindExtend:
		return JobsVersion
	case kindExitRelease:
		return ArchiveVersion
	case kindSetTime, kindSetJob, kindRetireJob, kindDismissFailures, kindStartFailed, kindClearRuns:
		return SchedulesVersion
	case kindTermsAcquire, kindConfirmRun, kindDeclareJob:
		return ConfirmVersion
	case kindStartEpoch:
		return StartVersion
	case kindPublishingPut, kindSessionConfirmRun:
		return RenewalVersion
	case kindLimitAcquire, kindProvisionalJob:
		return LimitsVersion
	case kindMarkOverdue:
		return MarksVersion
	}
	return 1
}
