package core

import (
	"time"

	"holdfast/internal/state/ending"
)

// This file fills [Applied.Endings]. Nothing here changes the state.

var endingCauses = map[Cause]ending.Cause{
	CauseReleased: ending.Released, CauseEnded: ending.SessionClosed, CauseCancelled: ending.Cancelled,
	CauseExpired: ending.Expired, CauseOperator: ending.Operator, CauseMaxHold: ending.MaxHold,
}

// reportEnd reports the end of g, unless its hold was short and healthy. run is its run, or nil.
func (t *step) reportEnd(g *grant, run *Run, e end) {
	// A plain lock's holder may report a failure too, but no job has then missed its turn.
	isJob := run != nil || g.oncePer != 0
	failed := (isJob && e.failed) || (run != nil && e.cause == CauseEnded)
	healthy := e.isConfirmed() && !g.revoked && !failed
	if healthy && t.heldFor(&g.Grant) < ending.LongHold {
		return
	}
	if e.cause == CauseEpoch {
		return // a restore ends the grants of the backup, which may have ended long before
	}
	r := t.addGrantEnding(g, run)
	r.Cause = endingCauses[e.cause]
	r.Failed = failed
	r.NotStarted = run != nil && e.cause != CauseCancelled && run.neverBegan(e)
	if !g.revoked {
		r.By = e.by
	} else if e.burnt != g.burnt { // the leader frees a grant in the name and with the number of its revocation
		r.FreedBy = e.by
	}
	if e.cause == CauseExpired {
		r.Silent = t.elapsedSince(t.mustSession(g.Session).since)
	}
	if e.exit != nil && e.exit.fits() {
		r.HasExit = true
		r.ExitCode = e.exit.Code
		r.Signal = e.exit.Signal
	}
}

// reportRevocation reports that the holder of g was just asked to stop.
func (t *step) reportRevocation(g *grant) {
	t.addGrantEnding(g, t.mustLock(g.Lock).job.running())
}

// reportRefund reports that the holder of a run gave it back without starting it.
func (t *step) reportRefund(run *Run) {
	if g, held := t.grant(run.Grant); held && !g.revoked { // the end of a revoked one is reported
		t.addGrantEnding(g, run).NotStarted = true
	}
}

// reportStartFailure reports a run that failed before it had the lock.
func (t *step) reportStartFailure(c StartFailed) {
	r := t.addEnding(ending.Record{Lock: c.Lock, Label: c.Label, Host: c.Host, Key: c.Key, Reason: c.Reason, NotStarted: true})
	r.Revision = int64(t.revision) // the command has no event, and so no revision of its own
}

func (t *step) addGrantEnding(g *grant, run *Run) *ending.Record {
	who := t.mustSession(g.Session).who
	r := t.addEnding(ending.Record{
		Lock: g.Lock, Label: who.label, Host: who.host, Session: uint64(g.Session),
		Grant: g.Number, Generation: g.Generation, Incarnation: g.Incarnation, Slot: g.Slot, Shared: g.Shared,
		Held: t.heldFor(&g.Grant), GrantedUnixMilli: t.calendar.GrantedUnixMilli(&g.Grant),
	})
	if run != nil {
		r.Key = run.Key
	}
	if g.revoked {
		r.Revoked = endingCauses[endCause(g.cause)]
		r.Stopping = t.elapsedSince(g.revokedAt)
		r.By = g.by
	}
	return r
}

// addEnding dates and appends r. The result is valid until the next call.
func (t *step) addEnding(r ending.Record) *ending.Record {
	r.Revision = int64(t.rev())
	r.Clock = time.Duration(t.clock)
	r.UnixMilli = t.UnixMilliAt(t.clock)
	t.out.Endings = append(t.out.Endings, r)
	return &t.out.Endings[len(t.out.Endings)-1]
}
