package core

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// An acquire with a key (OnceFor) starts a run of that key, and the lock refuses the
// key for as long as it remembers the run (B14, invariant 10).

// ClearRun forgets the run of a key. Without Grant it is an operator's, and clears an
// ended run. With Grant it is the holder's, whose work never started: it takes back
// that grant's run, if there is one, and records a failure to start.
type ClearRun struct {
	Lock, Key string
	Grant     uint64
	By        string
}

// ForgetRuns forgets the runs that are due at or before Until, or the first
// [MaxForgotten] or so of them. The leader proposes it; see [State.NextForget].
type ForgetRuns struct{ Until Clock }

func (ClearRun) command()   {}
func (ForgetRuns) command() {}

// MaxForgotten is the number of runs after which a [ForgetRuns] begins no other lock.
const MaxForgotten = 1000

// occurrence is what a request with a key asks for.
type occurrence struct {
	key         string
	remember    time.Duration
	retryFailed bool
	// clockZero is the time of day, in Unix milliseconds, at which the log's clock was
	// 0 as seen when the request arrived. The entry that grants a waiter has no time of day.
	clockZero int64
	RunTerms
}

// hasJobFields reports whether c needs the encoding of [JobsVersion].
func (c *Acquire) hasJobFields() bool { return c.OnceFor != "" || c.Remember != 0 || c.UnixMilli != 0 }

// checkOccurrence returns the rule that the job fields of a request break, or 0.
func (s *State) checkOccurrence(c Acquire) rule {
	switch {
	case c.InElection && s.version < ConfirmVersion:
		return ruleConfirmVersion
	case !c.hasJobFields() && c.Run == RunTerms{}:
		return 0
	case s.version < JobsVersion:
		return ruleJobsVersion
	case !keyFits(c.OnceFor):
		return ruleRunKey
	case c.OncePer != 0 || c.Shared || c.Limit > 1:
		return ruleOnceForAlone
	case !rememberFits(c.Remember):
		return ruleRemember
	case c.Run != RunTerms{} && s.version < ConfirmVersion:
		return ruleConfirmVersion
	case !textFits(c.Run.Schedule):
		return ruleSchedule
	}
	return 0
}

// setOccurrence moves the job fields of c into a.
func (t *step) setOccurrence(a *ask, c Acquire) {
	if c.OnceFor != "" {
		a.occurrence = &occurrence{c.OnceFor, c.Remember, c.RetryFailed, c.UnixMilli - time.Duration(t.clock).Milliseconds(), c.Run}
		a.retryFailed = false // in terms it refers to once-per
	}
}

// usedKey returns the refusal of a request whose key has run, or nil. One that cannot wait is
// also told of a run that it would have waited for, unless it wants to retry that run.
func (s *State) usedKey(l *lock, o *occurrence, try bool) *refusal {
	if o == nil {
		return nil
	}
	r := s.findRun(l.job, o.key)
	if r == nil || !r.blocks(o) && (!try || o.retryFailed) {
		return nil
	}
	return &refusal{rule: ruleKeyUsed, lock: l.name, run: r.withPrevious(0)}
}

// startRun adds the run of a new grant to l.
func (t *step) startRun(l *lock, g *grant, o *occurrence, who *identity) {
	r := &Run{
		Key: o.key, Outcome: RunRunning, Attempts: 1, Grant: g.Number, Session: g.Session, Label: who.label, Host: who.host,
		Started: t.clock, StartedUnixMilli: cmp.Or(t.calendar.currentZero(), o.clockZero) + time.Duration(t.clock).Milliseconds(), Remember: o.remember, owner: who.owner,
		Schedule: o.Schedule, unconfirmed: o.Confirm, rememberGiven: o.RememberGiven,
	}
	if before := t.findRun(l.job, o.key); before != nil {
		r.Attempts = max(before.Attempts, before.Attempts+1)
		if t.version >= SchedulesVersion {
			r.Previous = before.withPrevious(maxPrevious - 1)
		}
	}
	j := l.editJob()
	j.runs, j.retired = slices.Concat(j.runs, []*Run{r}), t.staysRetired(l, r)
	t.setJob(l, j)
}

// endRun records the outcome of g's run in l and returns its key, or "" if g has none.
func (t *step) endRun(l *lock, g *grant, e end) (key string) {
	running := l.job.running()
	if running == nil {
		return ""
	}
	if e.cause == CauseCancelled || running.neverBegan(e) {
		// The client never acted on the grant, so the key is not used up (C2).
		if e.cause != CauseCancelled {
			t.emit(Event{Kind: EventForgotten, Cause: CauseCancelled, Lock: l.name, Grant: g.Number, OnceFor: running.Key})
			if !l.job.retired {
				t.addUnstarted(l.name, *running)
			}
		}
		t.setRuns(l, l.job.without(func(r *Run) bool { return r == running }))
		return running.Key
	}
	ended := *running
	ended.Outcome, ended.dismissed, ended.unconfirmed = outcomeOf(g, e), l.job.retired, false
	t.stampEnd(&ended)
	t.monitorEnd(l.name, &ended)
	if t.version >= ArchiveVersion {
		t.describeEnd(&ended, g, e)
	}
	j := l.editJob()
	if earlier := t.archive.find(j, ended.Key); earlier != nil {
		t.archive.remove(j, earlier)
	}
	j.runs = append(j.without(func(r *Run) bool { return r.Key == ended.Key }), &ended)
	if t.monitor(l.name).endsFailures(&ended) && j.failures > 0 {
		t.dismissRuns(j, "")
	}
	if len(j.runs) > MaxRuns {
		oldest := 0
		if j.runs[0] == j.lastSuccess() {
			oldest = 1 // the last success stays, however many failures follow it
		}
		if t.version >= ArchiveVersion {
			t.archiveRun(j, j.runs[oldest])
		}
		j.runs = slices.Delete(j.runs, oldest, oldest+1)
	}
	t.setJob(l, j)
	return ended.Key
}

// describeEnd adds the exit status and cause to a run that has just ended, and counts it.
func (t *step) describeEnd(r *Run, g *grant, e end) {
	if e.exit != nil && e.exit.fits() { // a bad detail must not keep a lock from being released
		r.Exit = new(*e.exit)
	}
	switch r.Outcome {
	case RunSucceeded:
		t.runTotals.Succeeded++
	case RunFailed:
		t.runTotals.Failed++
	default:
		t.runTotals.Lost++
		r.Cause = e.cause
		if g.revoked {
			r.Cause = endCause(g.cause)
		}
	}
}

// withAttempt adds what the holder of a run is told to the result of its grant.
func (s *State) withAttempt(r Result, j *job) Result {
	if run := j.running(); run != nil && run.Grant == r.Grant.Number {
		r.Attempt, r.ForgottenEarly, r.Unconfirmed = run.Attempts, j.forgottenEarly(s.clock), run.unconfirmed
	}
	return r
}

// outcomeOf counts a revoked grant as lost even if it is released, because clients
// release it to acknowledge the revocation, whatever became of the work.
func outcomeOf(g *grant, e end) RunOutcome {
	switch {
	case e.cause != CauseReleased || g.revoked:
		return RunLost
	case e.failed:
		return RunFailed
	}
	return RunSucceeded
}

// refuseWaiters refuses the waiters for a key whose run has just started or ended.
// The caller settles the lock.
func (t *step) refuseWaiters(name, key string) {
	if key == "" {
		return
	}
	l := t.mustLock(name)
	var refused []*wait
	ascendFrom(t.waitsByKey, &wait{ask: ask{lock: name, occurrence: &occurrence{key: key}}}, func(w *wait) bool {
		more := w.lock == name && w.occurrence.key == key && t.usedKey(l, w.occurrence, false) != nil
		if more {
			refused = append(refused, w)
		}
		return more
	})
	for _, w := range refused {
		t.leave(w, CauseClosed, outcome{status: Refused, refusal: t.usedKey(l, w.occurrence, false)})
	}
}

// waitKeyLess puts the least patient waiters first among those for a key, so that the ones
// that a run refuses are always a prefix.
func waitKeyLess(a, b *wait) bool {
	return cmp.Or(
		strings.Compare(a.lock, b.lock), strings.Compare(a.occurrence.key, b.occurrence.key),
		cmp.Compare(a.occurrence.patience(), b.occurrence.patience()), cmp.Compare(a.ticket, b.ticket),
	) < 0
}

// key returns the key of a request, or "".
func (a *ask) key() string {
	if a.occurrence == nil {
		return ""
	}
	return a.occurrence.key
}

func (t *step) clearRun(c ClearRun) Result {
	l, _ := t.lock(c.Lock)
	r := t.findRun(l.job, c.Key)
	switch {
	case t.version < JobsVersion:
		return refuse(ruleJobsVersion)
	case !nameFits(c.Lock):
		return refuse(ruleName)
	case !keyFits(c.Key):
		return refuse(ruleRunKey)
	case !textFits(c.By):
		return refuse(ruleBy)
	case c.Grant != 0 && (r == nil || r.Grant != c.Grant || r.Outcome != RunRunning):
		return Result{Status: Done}
	case r == nil:
		return (&refusal{rule: ruleNoRun, lock: c.Lock}).saying(c.Key)
	case c.Grant == 0 && r.Outcome == RunRunning:
		return t.about(ruleStillRunning, l).saying(c.Key)
	}
	cause := CauseOperator
	if c.Grant != 0 {
		cause = CauseCancelled
		t.reportRefund(r)
	}
	retired := l.job.retired
	t.forget(l, cause, c.By, []*Run{r})
	if c.Grant != 0 && t.version >= SchedulesVersion {
		t.refuseWaiters(c.Lock, c.Key) // an earlier attempt counts again
		if !retired || r.Schedule == "" {
			t.changeJob(c.Lock, func(j *job) { j.retired = false })
			t.addUnstarted(c.Lock, *r)
		}
	}
	return Result{Status: Done, Revision: t.rev(), Run: r}
}

func (t *step) forgetRuns(c ForgetRuns) Result {
	for n := t.forgetUnstarted(c.Until); n < MaxForgotten; {
		j, ok := t.dueJobs.Min()
		if !ok || j.due > c.Until {
			break
		}
		var due []*Run
		ascendFrom(t.archive.byDue, &archivedRun{lock: j.lock}, func(a *archivedRun) bool {
			more := a.lock == j.lock && a.forgetAt <= c.Until && n+len(due) < MaxForgotten
			if more {
				due = append(due, a.run())
			}
			return more
		})
		exempt := j.exempt()
		stays := func(r *Run) bool {
			return r.Outcome == RunRunning || r.ForgetAt() > c.Until || r == exempt
		}
		due = append(due, j.without(stays)...)
		t.forget(t.mustLock(j.lock), CauseExpired, "", due)
		n += len(due)
	}
	return Result{Status: Done}
}

// forget removes runs of l, whether they are archived or not.
func (t *step) forget(l *lock, cause Cause, by string, runs []*Run) {
	j := l.editJob()
	for _, r := range runs {
		t.emit(Event{Kind: EventForgotten, Cause: cause, Lock: l.name, Grant: r.Grant, OnceFor: r.Key, By: by})
		// A refund takes back a retry, and leaves the archived attempt at its key.
		if a := t.archive.find(j, r.Key); a != nil && a.grant == r.Grant {
			t.archive.remove(j, a)
		}
	}
	j.runs = j.without(func(r *Run) bool { return slices.Contains(runs, r) })
	t.setJob(l, j)
	t.putLock(l)
	t.settle(l.name)
}
