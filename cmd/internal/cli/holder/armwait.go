package holder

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
	"holdfast/internal/client/waiting"
)

// suspectWait is how long arming waits, however short --wait is, for a statement that is only
// suspected to be a previous holder's write.
const suspectWait = 15 * time.Second

// AnnounceAfter is how long a wait lasts before the user is told.
const AnnounceAfter = 3 * time.Second

// An ArmPolicy is what the commands do differently about a gate that cannot be armed.
type ArmPolicy struct {
	Rule        arming.Retry // each gate starts with a copy
	Consequence string       // ends the message of a failure
	WasQueued   bool         // so others use the lock, even if none of them is waiting now
	// KeepFor returns how much longer the lock is kept after an attempt that would give it back. It may be nil.
	KeepFor func(arming.Attempt) time.Duration
	// Refund leaves the key or period of the grant unused. It returns false if the service has no refunds.
	Refund func(context.Context) bool
	// ReportOutage says that the database of a gate is being waited for.
	ReportOutage func(error)
}

// DefaultPatience is how long a command retries a gate without --wait.
func DefaultPatience() arming.Patience {
	return arming.Patience{
		arming.Undrained: arming.DefaultWait, arming.StoreUndrained: arming.DefaultWait,
		arming.Unreachable: arming.DefaultWait, arming.Silent: arming.DefaultWait,
	}
}

// ArmRule returns the limits that --wait, --no-wait and --schedule put on arming.
func (j *Job) ArmRule() arming.Retry {
	rule := arming.Retry{Patience: DefaultPatience()}
	if j.Wait.Limit == waiting.Once {
		rule.Patience[arming.Unreachable] = 0
		return rule
	}
	rule.WaitUntil, rule.Deadline = j.Wait.GivenUntil(), j.Wait.Until
	if j.Wait.IsBounded() { // a schedule waits for a database until the next occurrence
		rule.Patience[arming.StoreDown] = j.Wait.Until.Sub(j.Host.Now())
	}
	return rule
}

// RestartGateWaits forgets the gates' earlier failures.
func (j *Job) RestartGateWaits() { j.gateWaits = nil }

// A GiveBackError is the error of a gate that may be armed later. Its lock is to be released, and
// asked for again after the pause.
type GiveBackError struct {
	error
	Pause time.Duration
}

// Unwrap returns the error of the gate.
func (e *GiveBackError) Unwrap() error { return e.error }

// A gateWait is the series of attempts at one gate, across grants.
type gateWait struct {
	retry          arming.Retry
	announced      arming.Obstacle
	announcedBuild bool
}

// armGate repeats its attempts for as long as the lock is to be kept. index identifies the gate
// among those of the job. markOutage is [gateopen.MarkOutage] for a gate in a database server.
func (j *Job) armGate(ctx context.Context, grant *holdfast.Grant, p ArmPolicy, index int, g holdfast.Gate, markOutage func(error) error) error {
	w := j.gateWaits[index]
	if w == nil {
		w = &gateWait{retry: p.Rule}
		j.gateWaits[index] = w
	}
	w.retry.RestartDrain()
	for start := j.Host.Now(); ; {
		attempt := arming.Attempt{Began: j.Host.Now()}
		observed, reported := arming.Observe(ctx)
		err := g.Arm(observed, grant.Token())
		if err == nil {
			return nil
		}
		attempt.Obstacle, err = classify(reported(), markOutage(err))
		attempt.Ended, attempt.Contended = j.Host.Now(), p.WasQueued || len(grant.Contended()) > 0
		action, pause := j.nextStep(w, attempt, err, attempt.Ended.Sub(start))
		if action == arming.Fail || ctx.Err() != nil {
			return err
		}
		j.announce(w, p, attempt.Obstacle, err, attempt.Ended.Sub(start))
		if action == arming.GiveBack && p.KeepFor != nil {
			if left := p.KeepFor(attempt); left > 0 {
				action = arming.Keep
				pause = min(pause, left)
			}
		}
		if action == arming.GiveBack && p.Refund(ctx) {
			return &GiveBackError{err, pause}
		}
		if !j.Host.Sleep(ctx, min(pause, arming.MaxPause)) {
			return err
		}
	}
}

// classify completes the report of a gate with what its error shows. It marks an outage that only
// the gate has recognized.
func classify(reported arming.Obstacle, err error) (arming.Obstacle, error) {
	switch {
	case IsGateOutage(err):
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
func (j *Job) nextStep(w *gateWait, a arming.Attempt, err error, held time.Duration) (arming.Action, time.Duration) {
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
	if !j.GateOutage.MayEnd(err, a.Ended) {
		return arming.Fail, 0
	}
	if a.Ended.Sub(j.GateOutage.since) < arming.DefaultWait {
		return action, pause
	}
	// Each attempt is a login, so a long outage gets fewer of them.
	slower := j.GateOutage.Pause(a.Ended)
	if !j.Wait.Until.IsZero() {
		slower = min(slower, j.Wait.Until.Sub(a.Ended)/2)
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
func (j *Job) endsDrainEarly(err error, now time.Time, held time.Duration) bool {
	obstacle := mysqlsetup.ObstacleOf(err)
	if obstacle == mysqlsetup.Suspect && held < suspectWait {
		return false // it may as well be the application's statement, which must not cost a job its run
	}
	expired := !j.Wait.Until.IsZero() && now.After(j.Wait.Until)
	return expired && (isMaintenance(err) || obstacle == mysqlsetup.Denied)
}

// announce says once for each obstacle that the wait goes on.
func (j *Job) announce(w *gateWait, p ArmPolicy, o arming.Obstacle, err error, held time.Duration) {
	blocked, isBlocked := errors.AsType[*fence.UndrainedError](err)
	isDrain := o == arming.Undrained || o == arming.StoreUndrained
	switch {
	case o == arming.StoreDown:
		p.ReportOutage(err)
	case !isDrain && w.announced != o:
		w.announced = o
		j.sayUnreachable(err)
	case !isDrain || !isBlocked:
	case isMaintenance(err) && !w.announcedBuild || w.announced != o && held >= AnnounceAfter:
		w.announced, w.announcedBuild = o, isMaintenance(err)
		j.Stderr.Printf("waiting for an earlier holder of lock %q: %s", j.Name, output.Printable(blocked.By))
	}
}

func (j *Job) sayUnreachable(err error) {
	j.Stderr.Printf("still trying: %s", output.Printable(err.Error()))
}
