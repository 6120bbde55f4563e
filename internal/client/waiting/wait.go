// Package waiting decides what follows when a request for a lock is refused, meets an outage, or
// loses its grant before the work has started. The locker and the command classify their errors,
// and each carries out the decisions in one loop. docs/clients/README.md states the rules for users.
package waiting

import "time"

const (
	// Pause spaces the requests to a service that is failing.
	Pause = 200 * time.Millisecond
	// MaxRoomPause ends the back-off while there is no room, which begins at [Pause].
	MaxRoomPause = 5 * time.Second
)

// A Limit says what ends a wait.
type Limit uint8

// The limits.
const (
	Endless   Limit = iota // the caller has given no wait
	Once                   // the caller does not wait
	Given                  // the caller has given a duration
	Scheduled              // only the next occurrence ends the wait
)

// A Wait is one call's series of requests for a lock. It reads no clock and does no I/O.
type Wait struct {
	Limit Limit
	// Until is the end of the wait, or zero if that is endless.
	Until time.Time
	// Persistent says that the call asks again after a loss even without a wait, because its work
	// might otherwise never be done.
	Persistent bool
	// AwaitsKey says that the call waits for the outcome of its key while that is running elsewhere.
	AwaitsKey bool
	// Patience is how long an endless wait outlasts an outage of a service that it has reached.
	Patience time.Duration

	patientUntil time.Time
	roomPause    time.Duration
	hasTriedLast bool
	setback      *Event // the latest grant that the call could not use, or nil
}

// An Event is a request that has not led to the start of the work.
type Event struct {
	Kind Kind
	At   time.Time
	// Grant is the number of the grant that was not used, or of the grant of the key's run. It may be 0.
	Grant uint64
	// Refunded says that the grant which was not used is known to have left its key or period unused.
	Refunded bool
	// Pause is for how long a gate's failure leaves the lock to others.
	Pause time.Duration
	// Jitter is a random number from 0 to 1.
	Jitter float64
}

// A Kind says what has happened to a request.
type Kind uint8

// The kinds of event.
const (
	Final       Kind = iota // asking again would not help
	Interrupted             // the caller's context has ended
	Expired                 // the wait has ended before an answer
	PlanChanged             // a scheduled job has another key or TTL now

	Busy         // another holder has the lock
	Closed       // a period or a lock-delay closes the lock
	KeyRunning   // the key has a run that has not ended
	KeySucceeded // the key's work is done
	KeyUndone    // the key's run has failed or was lost
	NoRoom       // a quota is full, or the service is overloaded

	Outage      // the service cannot be reached
	SessionLost // the request has lost its place in the queue
	Revoked     // the grant has ended before the call learned of it

	GrantExpired // the lease has ended before the work could start
	GaveBack     // the call has released its grant, because a gate cannot be armed yet
)

// An Action is what follows an event.
type Action uint8

// The actions.
const (
	End          Action = iota
	AskAgain            // after the step's pause
	AwaitOutcome        // of the key's run
	TryLast             // ask without waiting
)

// A Step is an action with its details.
type Step struct {
	Action Action
	Pause  time.Duration
	// BlamesGate says that the call ends with the reason why its latest grant was not used.
	BlamesGate bool
}

// Next returns what follows an event.
func (w *Wait) Next(e Event) Step {
	if w.BlamesGate(e) {
		return Step{Action: End, BlamesGate: true}
	}
	hasTime := w.Limit != Once && !w.IsOver(e.At)
	// A plain call without a wait reports a loss to its caller, who can decide what to do.
	persists := w.IsBounded() || w.Persistent || w.setback != nil
	switch e.Kind {
	case PlanChanged:
		w.hasTriedLast = false
		return Step{Action: AskAgain}
	case Expired:
		// A short wait may have ended before the service could answer, although the lock is free.
		if !w.hasTriedLast {
			w.hasTriedLast = true
			return Step{Action: TryLast}
		}
	case KeyRunning:
		if hasTime && w.AwaitsKey {
			w.Reached(e.At)
			return Step{Action: AwaitOutcome}
		}
	case NoRoom:
		// A wait without a limit is the default, and must not hide a quota that is too small.
		if hasTime && w.IsBounded() {
			w.roomPause = min(max(2*w.roomPause, Pause), MaxRoomPause)
			return w.askAgain(e, w.roomPause-time.Duration(e.Jitter*float64(w.roomPause/2)))
		}
	case Outage:
		if persists && e.At.Before(w.OutageEnd()) {
			return w.askAgain(e, Pause)
		}
	case SessionLost:
		if hasTime && persists {
			return w.resume(e, Pause)
		}
	case Revoked:
		if (hasTime && persists) || (w.Limit == Once && w.Persistent) {
			return w.resume(e, Pause)
		}
	case GrantExpired:
		if hasTime && (w.IsBounded() || w.Persistent) {
			w.setback = new(e)
			return w.resume(e, Pause)
		}
	case GaveBack: // package arming has already decided that the gate gets another attempt
		w.setback = new(e)
		return w.resume(e, e.Pause)
	}
	return Step{Action: End}
}

// BlamesGate reports whether a refusal ends the call with the reason why its latest grant was not
// used. Callers take a refusal for a sign that another host does the work.
func (w *Wait) BlamesGate(e Event) bool {
	if w.setback == nil {
		return false
	}
	isOwnRun := e.Grant != 0 && e.Grant == w.setback.Grant // the refund of the key has failed
	isLastRequest := w.Limit == Once || w.IsOver(e.At)
	switch e.Kind {
	case Interrupted:
		return true
	case Busy:
		return isLastRequest // the holder may be failing too, and then all hosts would report a skip
	case KeyRunning:
		return isLastRequest || isOwnRun
	case KeyUndone:
		return isOwnRun
	case Closed:
		return !w.setback.Refunded
	}
	return false
}

func (w *Wait) askAgain(e Event, pause time.Duration) Step {
	return Step{Action: AskAgain, Pause: w.Clip(e.At, pause)}
}

// resume is askAgain after an event that shows the service's address to be right.
func (w *Wait) resume(e Event, pause time.Duration) Step {
	step := w.askAgain(e, pause)
	w.Reached(e.At.Add(step.Pause))
	return step
}

// Reached starts the patience of an endless wait. Until then an outage ends that wait, because the
// address may be wrong.
func (w *Wait) Reached(now time.Time) {
	if w.Patience > 0 {
		w.patientUntil = now.Add(w.Patience)
	}
}

// OutageEnd returns until when a service that cannot be reached is tried again. It may be zero.
func (w *Wait) OutageEnd() time.Time {
	if w.Limit == Endless {
		return w.patientUntil
	}
	return w.Until
}

// IsBounded reports whether the call waits for a limited time.
func (w *Wait) IsBounded() bool { return w.Limit == Given || w.Limit == Scheduled }

// IsOver reports whether a bounded wait has reached its end.
func (w *Wait) IsOver(now time.Time) bool { return w.IsBounded() && !now.Before(w.Until) }

// GivenUntil is Until, but zero if the caller has not chosen it.
func (w *Wait) GivenUntil() time.Time {
	if w.Limit == Scheduled {
		return time.Time{}
	}
	return w.Until
}

// Clip shortens a pause that begins now, so that it ends with the wait.
func (w *Wait) Clip(now time.Time, pause time.Duration) time.Duration {
	if !w.IsBounded() {
		return pause
	}
	return max(min(pause, w.Until.Sub(now)), 0)
}
