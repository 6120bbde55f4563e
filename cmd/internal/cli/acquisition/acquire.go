// Package acquisition gets the lock for "holdfast run" and "holdfast lock acquire". Package waiting
// decides what follows a refusal, and this one gives that its words and exit codes.
package acquisition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/cmd/internal/cli/output"
	"holdfast/engine/cluster"
	"holdfast/internal/client/scheduled"
	"holdfast/internal/client/waiting"
	"holdfast/internal/driver"
)

// An Acquisition is one start's effort to get its lock. It gathers the facts for [decide], and
// carries out the verdicts.
type Acquisition struct {
	holder.Job
	Acquire      cluster.AcquireOptions
	GivenWait    time.Duration // 0 without --wait
	Schedule     *Schedule     // nil without --schedule
	Began        time.Time
	AutomaticTTL bool          // the schedule has chosen the TTL, or that of a run around this one
	GivenGrace   time.Duration // 0 without --grace
	ConflictCode int

	Record    driver.RunSession // of the grant, if it has a key
	wasQueued bool              // the latest request has waited behind another
	refunded  bool              // the present grant, or else the last one, has left its key or period unused

	waitLength time.Duration    // from the start of a bounded wait to its end
	hasDialed  bool             // false before the first request, and after a grant that was not used
	expired    *backend.Timeout // of the request with which the wait has ended; the next one is the last try
	Unarmed    error            // why the last grant was given back, or nil
	outage     error            // why the service was last unreachable, or nil
	noRoom     error            // the last refusal by a quota or an overloaded service, or nil
	watch      watch
	turn       func() // see [Acquisition.takeTurn]; nil without one
	abandoned  bool   // a signal has ended the wait for the release

	hasReportedLimit bool // see [Acquisition.reportOtherLimit]
}

// Work is what a command does with its lock.
type Work struct {
	// Check is called on each new connection, before the lock is asked for. It may be nil.
	Check func(context.Context) error
	// Use arms the gates and does the work. Unless that has started, the lock is then given back.
	Use func(context.Context, holder.Lock, HandOver) (started bool, _ error)
}

// A HandOver returns the channel that receives the signals from now on. It fails if one has already come.
type HandOver func() (<-chan os.Signal, error)

// Run asks for the lock until the work has started or the wait ends, and then disconnects.
func (a *Acquisition) Run(ctx context.Context, w Work) error {
	ctx, interrupted, stop := a.Host.Interrupts(ctx) // also between the rounds
	defer stop()
	defer a.close()
	for {
		switch v := a.round(ctx, w); v.action {
		case done:
			return v.why
		case skip, fail:
			err := a.conclude(ctx, v)
			return cmp.Or(endedBy(interrupted()), err)
		case tryLast:
			a.expired, _ = errors.AsType[*backend.Timeout](v.why)
		case queueAgain:
			a.Note("%v", v.why)
			a.Host.Sleep(ctx, v.pause)
		case leaveLock:
			a.Host.Sleep(ctx, v.pause)
			if ctx.Err() == nil && a.Wait.IsOver(a.Host.Now()) {
				return v.why
			}
		case awaitOutcome:
			a.awaitRun(ctx, v.awaited)
		case awaitService:
			a.reportOutage(v.why)
			a.Host.Sleep(ctx, v.pause)
		case awaitRoom:
			a.reportNoRoom(v.why)
			a.Host.Sleep(ctx, v.pause)
		}
		if ctx.Err() != nil {
			return cmp.Or(endedBy(interrupted()), ctx.Err())
		}
	}
}

// round asks for the lock once, and uses it if it is granted.
func (a *Acquisition) round(ctx context.Context, w Work) verdict {
	ctx, interrupted, stop := a.Host.Interrupts(ctx)
	defer stop()
	if err := a.begin(ctx, w); err != nil {
		return verdict{action: done, why: cmp.Or(endedBy(interrupted()), err)}
	}
	lock, v := a.step(ctx)
	switch {
	case lock == nil && ctx.Err() != nil:
		return verdict{action: done, why: cmp.Or(endedBy(interrupted()), ctx.Err())}
	case lock == nil:
		return v
	}
	a.refunded, a.noRoom, a.watch = false, nil, watch{}
	if !a.acceptClaim(ctx, lock) {
		a.releaseUnused(lock, nil)
		a.Acquire.OnceFor = a.Schedule.Key()
		a.Wait.Next(waiting.Event{Kind: waiting.PlanChanged})
		return verdict{action: askForLock}
	}
	var signals <-chan os.Signal
	started, err := w.Use(ctx, lock, func() (<-chan os.Signal, error) {
		signals = a.Host.Signals() // the handlers overlap, so no signal is missed
		stop()
		return signals, endedBy(interrupted())
	})
	if started {
		return verdict{action: done, why: err}
	}
	return a.giveBack(lock, err, signals)
}

// begin connects and checks what the first request needs.
func (a *Acquisition) begin(ctx context.Context, w Work) error {
	if a.hasDialed {
		return nil
	}
	if err := a.dial(ctx); err != nil {
		return err
	}
	a.hasDialed = true
	a.Wait.Reached(a.Host.Now())
	if w.Check != nil {
		if err := w.Check(ctx); err != nil {
			return err
		}
	}
	if err := a.CheckNested(ctx, a.Acquire.OnceFor, a.Acquire.Shared, a.Wait.Limit != waiting.Endless); err != nil {
		return err
	}
	a.prepareClaim(ctx)
	return nil
}

// giveBack releases a lock whose work has not started because of err, and disconnects.
func (a *Acquisition) giveBack(lock holder.Lock, err error, signals <-chan os.Signal) verdict {
	var event waiting.Event
	if grant, fenced := lock.(*holdfast.Grant); fenced {
		event.Grant = grant.Token().Number
	}
	if gate, isUnarmed := errors.AsType[*holder.GiveBackError](err); isUnarmed {
		event.Kind, event.Pause = waiting.GaveBack, gate.Pause
		a.Unarmed = err
	} else if a.hasExpired(lock, err) {
		event.Kind = waiting.GrantExpired
	}
	a.releaseUnused(lock, signals)
	a.close()
	a.hasDialed, a.Record = false, nil

	event.At, event.Refunded = a.Host.Now(), a.refunded
	switch step := a.Wait.Next(event); {
	case step.Action == waiting.End:
		return verdict{action: done, why: err}
	case event.Kind == waiting.GaveBack:
		return verdict{action: leaveLock, why: err, pause: step.Pause}
	default:
		why := errors.New(exit.Message(err) + "; retrying at the end of the queue")
		return verdict{action: queueAgain, why: why, pause: step.Pause}
	}
}

// conclude returns the result of a start that skips or fails, and tells the service what it must know.
func (a *Acquisition) conclude(ctx context.Context, v verdict) error {
	if v.unstarted {
		a.reportStartFailure(ctx, scheduled.BusyReason)
	}
	if err := a.checkDisplaced(ctx, v); err != nil {
		return err
	}
	if v.action == skip && v.trustsHolder {
		return cmp.Or(a.checkHolder(ctx), v.why)
	}
	return v.why
}

// close ends the session and closes the connection.
func (a *Acquisition) close() {
	if a.Conn != nil && !a.abandoned { // closing would wait for an abandoned release
		a.Conn.Close()
		a.Conn = nil
	}
	a.endTurn()
}

// endedBy returns the error for a signal before the command's start, or nil for 0.
func endedBy(s syscall.Signal) error {
	if s == 0 {
		return nil
	}
	return exit.WithCode(exit.Signal+int(s), fmt.Errorf("ended by %s before the command started; the lock is not held", output.SignalName(s)))
}
