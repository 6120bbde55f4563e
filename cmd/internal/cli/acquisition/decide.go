package acquisition

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
	"holdfast/internal/client/waiting"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
)

// terms is what a start has asked for.
type terms struct {
	lock, key    string
	scheduled    bool
	try          bool // --no-wait
	retryFailed  bool
	conflictCode int

	// Where and when it was started.
	host       string
	atTerminal bool
	began      time.Time
	late       bool          // not in the minute of its occurrence
	uptime     time.Duration // 0: unknown

	// The rest is wording.
	limit       string // completes "was not granted"
	advice      advice
	unreachable func(error) error
}

// facts is what one attempt to get the lock, or one look at the key, has shown.
type facts struct {
	err       error        // nil if the look has succeeded
	isLastTry bool         // the wait had ended before the attempt
	own       backend.Look // at the key, if there was reason to look
	closedBy  string       // why the lock is closed, if that is known
	outage    error        // why the service was last unreachable, or nil
	noRoom    error        // the last refusal by a quota or an overloaded service, or nil
	now       time.Time
	jitter    float64

	unarmed error // why this start has given back an earlier grant, or nil

	onlyLooked bool         // the lock was not asked for
	watching   bool         // an earlier look has found the key running
	isPatient  bool         // the service has answered a look recently
	seen       backend.Look // the last earlier look at a confirmed run
}

// An action is the next step of a start.
type action string

const (
	done         action = "end" // with the result of the work, or of what came before its start
	askForLock   action = "ask for the lock"
	queueAgain   action = "queue again"
	leaveLock    action = "leave the lock to others"
	tryLast      action = "try a last time"
	awaitOutcome action = "wait for the outcome"
	awaitService action = "wait for the service"
	awaitRoom    action = "wait for room"
	skip         action = "skip" // the work is another holder's
	fail         action = "fail" // perhaps nobody does the work
)

// A verdict is an action with its explanation.
type verdict struct {
	action action
	// why has the message and, for skip and fail, the exit code.
	why   error
	pause time.Duration // before the next request
	// unstarted is true if the service should record that the occurrence got no run.
	unstarted bool
	awaited   *cluster.Run // of awaitOutcome, if it is known
	// trustsHolder is true if it skips because the key is running.
	trustsHolder bool
	// yieldsTo is the run of its own key for which it skips, if that is running or has succeeded.
	yieldsTo *cluster.Run
}

// decide says whether a start runs, waits, skips or fails. It reads no clock and does no I/O.
func decide(t terms, w *waiting.Wait, f facts) verdict {
	v, isSettled := verdict{}, false
	if f.onlyLooked {
		v, isSettled = t.afterLook(w, f)
	}
	if !isSettled {
		event := f.event()
		v = t.follow(w.Next(event), event.Kind, f)
	}
	if err := f.own.Schemas.Check(t.key); err != nil && (v.action == skip || v.action == awaitOutcome) {
		return failWith(exit.Failure, fmt.Errorf("lock %q: %w", t.lock, err))
	}
	if run := cmp.Or(cluster.RunOf(f.err), f.own.Run); v.action == skip && run != nil {
		if run.Outcome == cluster.RunRunning || run.Outcome == cluster.RunSucceeded {
			v.yieldsTo = run
		}
	}
	return v
}

// event classifies a refusal, or the run that a look has found.
func (f facts) event() waiting.Event {
	e := waiting.Event{At: f.now, Jitter: f.jitter}
	timeout, timedOut := errors.AsType[*backend.Timeout](f.err)
	run := cmp.Or(cluster.RunOf(f.err), f.own.Run)
	switch err := f.err; {
	case run != nil && run.Outcome != cluster.RunRunning:
		e.Kind, e.Grant = waiting.KindOfRun(run), run.Grant
	case cluster.RunOf(err) != nil, f.onlyLooked:
		e.Kind = waiting.KeyRunning // without its grant: if that is this start's, its end frees the key
	case timedOut && !f.isLastTry:
		e.Kind = waiting.Expired
	case timedOut && timeout.Lookup != nil:
		e.Kind = waiting.Final
	case timedOut, run != nil, errors.Is(err, holdfast.ErrBusy):
		e.Kind = waiting.Busy
	case errors.Is(err, holdfast.ErrSessionLost):
		e.Kind = waiting.SessionLost
	case errors.Is(err, holdfast.ErrLost):
		e.Kind = waiting.Revoked
	case errors.Is(err, holdfast.ErrClosed):
		e.Kind = waiting.Closed
	case errors.Is(err, holdfast.ErrUnavailable):
		e.Kind = waiting.Outage
	case driver.LacksRoom(err), errors.Is(err, holdfast.ErrOverloaded):
		e.Kind = waiting.NoRoom
	}
	return e
}

// follow gives a step its words and its exit code.
func (t terms) follow(step waiting.Step, kind waiting.Kind, f facts) verdict {
	switch step.Action {
	case waiting.TryLast:
		return verdict{action: tryLast, why: f.err}
	case waiting.AwaitOutcome:
		return verdict{action: awaitOutcome, awaited: f.own.Run}
	case waiting.End:
		v := t.refused(f)
		if step.BlamesGate && f.unarmed != nil {
			v.action, v.why = fail, f.unarmed
		}
		return v
	}
	v := verdict{action: queueAgain, pause: step.Pause}
	switch kind {
	case waiting.Outage:
		v.action, v.why = awaitService, t.unreachable(f.err)
	case waiting.NoRoom:
		v.action, v.why = awaitRoom, exit.Explain(f.err)
	case waiting.SessionLost:
		v.why = fmt.Errorf("%s; retrying in a new session, at the end of the queue", exit.Message(f.err))
	default:
		v.why = fmt.Errorf("%s; nothing was started, so retrying at the end of the queue", exit.Message(f.err))
	}
	return v
}

// afterLook returns false if the look stands for a refusal of the key.
func (t terms) afterLook(w *waiting.Wait, f facts) (_ verdict, isSettled bool) {
	run := f.own.Run
	outage := f.watching && driver.KindOf(f.err) == driver.Unavailable
	switch {
	case outage && (w.IsOver(f.now) || (!w.IsBounded() && !f.isPatient)):
		return verdict{action: fail, why: t.unreachable(f.err)}, true
	case outage:
		return verdict{action: awaitOutcome}, true
	case f.err != nil:
		return verdict{action: askForLock}, true // the acquire reports what is wrong
	case run == nil && f.seen.Run != nil && f.seen.ServerStart != f.own.ServerStart && !f.own.NotStarted && !t.retryFailed:
		// The restart is needed as proof. A run also vanishes if its command never starts, or if an
		// operator clears it, and then the key is rightly free.
		return skipWith(t.undoneCode(), fmt.Errorf("lock %q: the run of key %q by %s was lost in a failover or recovery of the database, perhaps after its work was done; to repeat it, add --retry-failed",
			t.lock, t.key, output.HolderText(f.seen.Run.Label, f.seen.Run.Host, "another host"))), true
	case run == nil:
		return verdict{action: askForLock}, true
	case run.Outcome == cluster.RunRunning && !w.IsOver(f.now):
		return verdict{}, false
	case run.Outcome == cluster.RunLost, run.Outcome == cluster.RunFailed && t.retryFailed:
		return verdict{action: askForLock}, true // only a request makes a loss final
	case f.own.DueForRenewal:
		return verdict{action: askForLock}, true // only a request renews the key
	}
	return verdict{}, false
}

// refused ends a start that has not got its lock.
func (t terms) refused(f facts) verdict {
	err := f.err
	run := cluster.RunOf(err)
	timeout, timedOut := errors.AsType[*backend.Timeout](err)
	switch {
	case f.onlyLooked:
		return t.keyUsed(f, f.own.Run)
	case run != nil:
		return t.keyUsed(f, run)
	case errors.Is(err, holdfast.ErrSessionLost) && t.try:
		return failWith(exit.Unreachable, exit.Explain(err)) // the locker has already tried new sessions
	case errors.Is(err, holdfast.ErrClosed):
		return t.lockBusy(f, t.closed(f))
	case errors.Is(err, pgruns.ErrOtherSchema):
		return failWith(exit.Failure, exit.Explain(err))
	case errors.Is(err, holdfast.ErrInvalid), errors.Is(err, holdfast.ErrUnsupported):
		return failWith(exit.Usage, exit.Explain(err))
	case timedOut:
		return t.timedOut(f, timeout)
	case errors.Is(err, holdfast.ErrUnavailable):
		return verdict{action: fail, why: t.unreachable(err)}
	case errors.Is(err, holdfast.ErrBusy):
		return t.lockBusy(f, exit.Explain(err))
	case errors.Is(err, holdfast.ErrHeldByYou), errors.Is(err, holdfast.ErrLimit), errors.Is(err, holdfast.ErrOverloaded):
		return failWith(exit.Conflict, exit.Explain(err))
	}
	return verdict{action: fail, why: exit.Explain(err)}
}

func failWith(code int, why error) verdict {
	return verdict{action: fail, why: exit.WithCode(code, why)}
}

func skipWith(code int, why error) verdict {
	return verdict{action: skip, why: exit.WithCode(code, why)}
}

// skipped leaves the work to another. With exit code 0 it prints nothing, because cron mails any output.
func (t terms) skipped(why error) verdict {
	if t.conflictCode == exit.OK {
		why = exit.ErrSilent
	}
	return skipWith(t.conflictCode, why)
}

// keyUsed ends a start whose key has run, or is running.
func (t terms) keyUsed(f facts, run *cluster.Run) verdict {
	refusal := fmt.Sprintf("lock %q is closed for this key: %s", t.lock, render.RunText(*run))
	switch {
	case run.Outcome == cluster.RunRunning:
		return t.stillRunning(errors.New(refusal))
	case run.Outcome == cluster.RunSucceeded && t.scheduled:
		return skipWith(exit.OK, t.alreadyDone(f, run))
	case run.Outcome == cluster.RunSucceeded:
		return t.skipped(fmt.Errorf("%s; %s", refusal, t.advice.clear))
	}
	return skipWith(t.undoneCode(), fmt.Errorf("%s; to repeat it, add --retry-failed", refusal))
}

// stillRunning ends a start that has not learned the outcome of its key.
func (t terms) stillRunning(why error) verdict {
	if t.try || t.scheduled {
		v := t.skipped(why)
		v.trustsHolder = true
		return v
	}
	return skipWith(exit.Conflict, fmt.Errorf("%w; it has not ended %s", why, t.limit))
}

// undoneCode is the exit code for a key whose work may be undone. With --once-for, a script
// takes --conflict-exit-code to mean that it is done.
func (t terms) undoneCode() int {
	if t.key != "" && !t.scheduled {
		return exit.Conflict
	}
	return t.conflictCode
}

const (
	// repeatedAfter is the time between two starts that no delay of one of them explains.
	repeatedAfter = 30 * time.Second
	// catchUpTime is for how long after a boot a start may be a catch-up.
	catchUpTime = 15 * time.Minute
)

// alreadyDone explains why an occurrence that has succeeded is skipped. In a healthy fleet that
// happens on all hosts but one, so it needs a reason to break the silence.
func (t terms) alreadyDone(f facts, run *cluster.Run) error {
	// Ages are compared, because the service's clock may differ from this host's.
	waited := f.now.Sub(t.began)
	repeated := t.late && t.host != "" && run.Host == t.host && run.EndedAgo > waited && run.StartedAgo > waited+repeatedAfter
	switch {
	case t.atTerminal:
		return fmt.Errorf("job %q was skipped, because its latest occurrence has already run: %s\n%s", t.lock, render.RunText(*run), t.advice.clear)
	case repeated && !t.catchesUp(f.now, run):
		return fmt.Errorf("job %q was skipped, because this host has already run its latest occurrence: %s; "+
			"if it is due now, make --schedule and --time-zone match the scheduler; %s", t.lock, render.RunText(*run), t.advice.clear)
	}
	return exit.ErrSilent
}

// catchesUp reports whether the start follows a boot, and the run has ended before that.
func (t terms) catchesUp(now time.Time, run *cluster.Run) bool {
	return t.uptime > 0 && t.uptime < catchUpTime && run.EndedAgo > now.Sub(t.began)+t.uptime
}

// lockBusy ends a start that did not get its lock. That is a skip only if it has no key, or if its
// own key is what keeps the lock busy. Any other holder does different work.
func (t terms) lockBusy(f facts, why error) verdict {
	switch own := f.own.Run; {
	case t.key == "":
		return t.skipped(why)
	case own != nil && own.Outcome == cluster.RunRunning:
		return t.stillRunning(fmt.Errorf("%w; %s", why, render.RunText(*own)))
	case own != nil && own.Outcome == cluster.RunSucceeded:
		return t.keyUsed(f, own)
	}
	v := failWith(t.notRunCode(), fmt.Errorf("%w; key %q was not run, because the lock was busy with other work", why, t.key))
	v.unstarted = t.scheduled && f.own.Run == nil
	return v
}

// notRunCode is the exit code of a run whose work nobody has done. That is never a success.
func (t terms) notRunCode() int {
	if t.scheduled && t.conflictCode == exit.OK {
		return exit.Conflict
	}
	return t.undoneCode()
}

// timedOut explains why the wait has expired.
func (t terms) timedOut(f facts, timeout *backend.Timeout) verdict {
	late := fmt.Sprintf("lock %q was not granted %s", t.lock, t.limit)
	// Without evidence of another holder, every host could skip the job.
	code := exit.Conflict
	if timeout.Holder != "" || errors.Is(timeout, holdfast.ErrBusy) {
		code = t.notRunCode()
	}
	refusal, refused := errors.AsType[*driver.Error](timeout)
	unreachable := driver.KindOf(timeout.Lookup) == driver.Unavailable
	switch {
	case f.noRoom != nil && !errors.Is(timeout, holdfast.ErrBusy) && !unreachable:
		return failWith(exit.Conflict, f.noRoom) // the last request had no time for an answer
	case refused && errors.Is(timeout, holdfast.ErrOverloaded):
		return failWith(code, fmt.Errorf("%s: %w; try again later", late, refusal))
	case unreachable && f.outage != nil:
		return verdict{action: fail, why: f.outage} // it says more than the lookup's error
	case unreachable:
		return verdict{action: fail, why: t.unreachable(fmt.Errorf("%s; looking up its holder failed: %w", late, timeout.Lookup))}
	case timeout.Lookup != nil:
		return failWith(code, fmt.Errorf("%s; looking up its holder failed: %w", late, timeout.Lookup))
	case timeout.Holder == "":
		return failWith(code, fmt.Errorf("%s; it is free now, so try a longer --wait", late))
	case t.advice.inspect == "":
		return t.lockBusy(f, fmt.Errorf("%s: %s", late, timeout.Holder))
	}
	return t.lockBusy(f, fmt.Errorf("%s: %s; %s", late, timeout.Holder, t.advice.inspect))
}

// closed explains why the lock is closed and when it opens.
func (t terms) closed(f facts) error {
	why := "an earlier run used --once-per, and the period set by that run has not ended"
	if f.closedBy != "" && f.closedBy != "once-per" {
		why = "its last holder did not release it (" + f.closedBy + ")"
	}
	if e, ok := errors.AsType[*holdfast.Error](f.err); ok && e.OpensIn > 0 {
		why += fmt.Sprintf("; it opens in %v, at %s", formatWait(e.OpensIn), f.now.Add(e.OpensIn).Format(time.DateTime))
	}
	return fmt.Errorf("lock %q is closed: %s; %s", t.lock, why, t.advice.reopen)
}

// formatWait rounds a wait to the precision that a reader needs.
func formatWait(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day:
		return fmt.Sprintf("about %d days", d.Round(day)/day)
	case d >= time.Minute:
		return d.Round(time.Second).String()
	}
	return d.Round(time.Millisecond).String()
}
