package runcmd

import (
	"context"
	"errors"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/output"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/base/arming"
	"holdfast/internal/base/mysqlsetup"
	"holdfast/internal/base/pgsetup"
)

// suspectWait is how long arming waits, however short --wait is, for a statement that is only
// suspected to be a previous holder's write.
const suspectWait = 15 * time.Second

// firstGrantPatience is how long a run keeps its place in the queue although it cannot arm.
const firstGrantPatience = 5 * time.Second

// An armPolicy is what the commands do differently about a gate that cannot be armed.
type armPolicy struct {
	rule        arming.Retry // each gate starts with a copy
	consequence string       // ends the message of a failure
	wasQueued   bool         // so others use the lock, even if none of them is waiting now
	// keepFor returns how much longer the lock is kept after an attempt that would give it back. It may be nil.
	keepFor func(arming.Attempt) time.Duration
	// refund leaves the key or period of the grant unused. It returns false if the service has no refunds.
	refund func(context.Context) bool
	// reportOutage says that the database of a gate is being waited for.
	reportOutage func(error)
}

// defaultPatience is how long a command retries a gate without --wait.
func defaultPatience() arming.Patience {
	return arming.Patience{
		arming.Undrained: arming.DefaultWait, arming.StoreUndrained: arming.DefaultWait,
		arming.Unreachable: arming.DefaultWait, arming.Silent: arming.DefaultWait,
	}
}

// armRule returns the limits that --wait, --no-wait and --schedule put on arming.
func (a *acquisition) armRule() arming.Retry {
	rule := arming.Retry{Patience: defaultPatience()}
	if a.acquire.Try {
		rule.Patience[arming.Unreachable] = 0
		return rule
	}
	rule.WaitUntil, rule.Deadline = a.wait.GivenUntil(), a.wait.Until
	if a.wait.IsBounded() { // a schedule waits for a database until the next occurrence
		rule.Patience[arming.StoreDown] = a.wait.Until.Sub(a.host.now())
	}
	return rule
}

func (a *acquisition) armPolicy(lock heldLock, consequence string) armPolicy {
	return armPolicy{
		rule: a.armRule(), consequence: consequence, wasQueued: a.wasQueued,
		keepFor:      a.keepFirstGrant(),
		refund:       func(ctx context.Context) bool { return a.tryRefund(ctx, lock) },
		reportOutage: a.reportGateOutage,
	}
}

// keepFirstGrant returns [armPolicy.keepFor]. A run has reached its gates before it queued, so a
// failure is probably a brief restart, which should not reorder the queue. The order does not
// matter to hosts that share a key or a period.
func (a *acquisition) keepFirstGrant() func(arming.Attempt) time.Duration {
	if a.unarmed != nil || a.acquire.OnceFor != "" || a.acquire.OncePer > 0 {
		return nil
	}
	var until time.Time
	return func(attempt arming.Attempt) time.Duration {
		if until.IsZero() {
			until = attempt.Began.Add(firstGrantPatience)
		}
		return until.Sub(attempt.Ended)
	}
}

// A giveBackError is the error of a gate that may be armed later. Its lock is to be released, and
// asked for again after the pause.
type giveBackError struct {
	error
	pause time.Duration
}

func (e *giveBackError) Unwrap() error { return e.error }

// A gateWait is the series of attempts at one gate, across grants.
type gateWait struct {
	retry          arming.Retry
	announced      arming.Obstacle
	announcedBuild bool
}

// armGate repeats its attempts for as long as the lock is to be kept. index identifies the gate
// among those of the job. markOutage is [gateopen.MarkOutage] for a gate in a database server.
func (j *job) armGate(ctx context.Context, grant *holdfast.Grant, p armPolicy, index int, g holdfast.Gate, markOutage func(error) error) error {
	w := j.gateWaits[index]
	if w == nil {
		w = &gateWait{retry: p.rule}
		j.gateWaits[index] = w
	}
	w.retry.RestartDrain()
	for start := j.host.now(); ; {
		attempt := arming.Attempt{Began: j.host.now()}
		observed, reported := arming.Observe(ctx)
		err := g.Arm(observed, grant.Token())
		if err == nil {
			return nil
		}
		attempt.Obstacle, err = classify(reported(), markOutage(err))
		attempt.Ended, attempt.Contended = j.host.now(), p.wasQueued || len(grant.Contended()) > 0
		action, pause := j.nextStep(w, attempt, err, attempt.Ended.Sub(start))
		if action == arming.Fail || ctx.Err() != nil {
			return err
		}
		j.announce(w, p, attempt.Obstacle, err, attempt.Ended.Sub(start))
		if action == arming.GiveBack && p.keepFor != nil {
			if left := p.keepFor(attempt); left > 0 {
				action = arming.Keep
				pause = min(pause, left)
			}
		}
		if action == arming.GiveBack && p.refund(ctx) {
			return &giveBackError{err, pause}
		}
		if !j.host.sleep(ctx, min(pause, arming.MaxPause)) {
			return err
		}
	}
}

// classify completes the report of a gate with what its error shows. It marks an outage that only
// the gate has recognized.
func classify(reported arming.Obstacle, err error) (arming.Obstacle, error) {
	switch {
	case isGateOutage(err):
		return arming.StoreDown, err
	case reported == arming.StoreDown:
		return reported, &gateopen.Outage{Err: err, IsStandby: errors.Is(err, sqlgate.ErrCannotFence)}
	case (reported == arming.None || reported == arming.Limited) && errors.Is(err, fence.ErrUndrained):
		return arming.StoreUndrained, err // the limits of the command's gates are not the user's
	}
	return reported, err
}

// nextStep is [arming.Retry.Next] with what the command knows about databases. held is how long
// the gate has been tried under the present grant.
func (j *job) nextStep(w *gateWait, a arming.Attempt, err error, held time.Duration) (arming.Action, time.Duration) {
	if a.Obstacle == arming.StoreUndrained && j.endsDrainEarly(err, a.Ended, held) {
		return arming.Fail, 0
	}
	if a.Obstacle == arming.StoreUndrained && isMaintenance(err) {
		w.retry.RestartDrain()
		a.Began = a.Ended
	}
	action, pause := w.retry.Next(a)
	if a.Obstacle != arming.StoreDown || action == arming.Fail {
		return action, pause
	}
	if !j.gateOutage.mayEnd(err, a.Ended) {
		return arming.Fail, 0
	}
	if a.Ended.Sub(j.gateOutage.since) < arming.DefaultWait {
		return action, pause
	}
	// Each attempt is a login, so a long outage gets fewer of them.
	slower := j.gateOutage.pause(a.Ended)
	if !j.wait.Until.IsZero() {
		slower = min(slower, j.wait.Until.Sub(a.Ended)/2)
	}
	return action, max(pause, slower)
}

// isMaintenance reports whether a concurrent index build, a table repair or a restore blocks a
// gate. That may rightly take hours, so only --wait limits the wait for it.
func isMaintenance(err error) bool {
	return errors.Is(err, sqlgate.ErrIndexBuild) || errors.Is(err, pgsetup.ErrRestoring) || mysqlsetup.ObstacleOf(err).IsTemporary()
}

// endsDrainEarly reports whether the end of the wait applies to an obstacle that will not be gone
// within the usual minute.
func (j *job) endsDrainEarly(err error, now time.Time, held time.Duration) bool {
	obstacle := mysqlsetup.ObstacleOf(err)
	if obstacle == mysqlsetup.Suspect && held < suspectWait {
		return false // it may as well be the application's statement, which must not cost a job its run
	}
	expired := !j.wait.Until.IsZero() && now.After(j.wait.Until)
	return expired && (isMaintenance(err) || obstacle == mysqlsetup.Denied)
}

// announce says once for each obstacle that the wait goes on.
func (j *job) announce(w *gateWait, p armPolicy, o arming.Obstacle, err error, held time.Duration) {
	blocked, isBlocked := errors.AsType[*fence.UndrainedError](err)
	isDrain := o == arming.Undrained || o == arming.StoreUndrained
	switch {
	case o == arming.StoreDown:
		p.reportOutage(err)
	case !isDrain && w.announced != o:
		w.announced = o
		j.sayUnreachable(err)
	case !isDrain || !isBlocked:
	case isMaintenance(err) && !w.announcedBuild || w.announced != o && held >= announceAfter:
		w.announced, w.announcedBuild = o, isMaintenance(err)
		j.stderr.Printf("waiting for an earlier holder of lock %q: %s", j.name, output.Printable(blocked.By))
	}
}

func (j *job) sayUnreachable(err error) {
	j.stderr.Printf("still trying: %s", output.Printable(err.Error()))
}
