package elect

import (
	"errors"
	"fmt"
	"time"

	"holdfast"
	"holdfast/fence"
)

// A State is a candidate's current phase.
type State uint8

// Candidate states. A healthy candidate is Queued or InOffice.
const (
	// Stopped means that Run has not been called or has returned.
	Stopped State = iota
	// Asking means that the lock was requested but is not yet confirmed as queued.
	Asking
	// Queued means that the request is in the lock's queue.
	Queued
	// InOffice means that the candidate is primary and its function is running.
	InOffice
	// Leaving means that the function was cancelled but has not returned, or that the
	// lock is being released.
	Leaving
	// Pausing means that the candidate is waiting out Backoff or Rest.
	Pausing
)

var stateWords = [...]string{"stopped", "asking", "queued", "in office", "leaving", "pausing"}

// String returns the name of the state.
func (s State) String() string {
	if int(s) >= len(stateWords) {
		return fmt.Sprintf("state %d", uint8(s))
	}
	return stateWords[s]
}

// Standing is a candidate's status.
type Standing struct {
	State State
	// For is how long the state has lasted.
	For time.Duration
	// Out is how long the candidate has been neither primary nor queued, or 0.
	Out time.Duration
	// Why is the reason that the candidate is neither primary nor queued, or nil.
	Why error
	// Token is the fencing token of the current term, or the zero Token.
	Token fence.Token
	// Offices is the number of times that the candidate has become primary.
	Offices uint64
	// FailedTerms is the number of those terms that ended because the function returned an error
	// without being cancelled, or because the lock was lost. A revocation does not count.
	FailedTerms uint64
	// LastError is why the latest failed term ended, or why a later attempt to become primary
	// failed. It is nil before the first failure, and a success does not reset it.
	LastError error

	ever bool // it stood at some time
}

// Stands reports whether the candidate is primary or queued.
func (s Standing) Stands() bool { return s.State == InOffice || s.State == Queued }

// Reasons for not standing.
var (
	errNotRunning = errors.New("Run was not called")
	errFirst      = errors.New("the service has not answered the lock request yet")
	errReturned   = errors.New("the function has returned and the lock is being released")
	errAborted    = errors.New("the function panicked or called runtime.Goexit")
	errPassed     = errors.New("yielded to a preferred candidate")
)

// position is what an Elector knows of its own standing; it is guarded by the
// Elector's mu.
type position struct {
	state   State
	since   time.Time // of the state
	out     time.Time // when it last stood, or was made
	ever    bool      // it stood at some time
	why     error
	offices uint64
}

// move changes the state. A reason that is nil keeps the last one. mu is held.
func (p *position) move(to State, why error) {
	now := time.Now()
	if was := p.state; was == InOffice || was == Queued {
		p.out = now
	}
	if p.state != to {
		p.since = now
	}
	p.ever = p.ever || to == InOffice || to == Queued
	p.state = to
	if why != nil {
		p.why = why
	}
}

// Standing returns the candidate's status. It checks the lease against the local
// clock and does not contact the service.
func (e *Elector) Standing() Standing {
	e.mu.Lock()
	office := e.mu.office
	e.mu.Unlock()
	var lost *holdfast.Lost
	if office != nil {
		lost = office.lock.Cause() // not with mu held: it may end the office
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	p := e.mu.position
	s := Standing{State: p.state, For: time.Since(p.since), Offices: p.offices, ever: p.ever}
	s.FailedTerms, s.LastError = e.mu.failedTerms, e.mu.lastError
	if lost != nil && e.mu.office == office && s.State == InOffice {
		s.State, s.For, s.Why = Leaving, 0, lost // the news is on its way
		return s
	}
	if e.mu.office != nil {
		s.Token = tokenOf(e.mu.office.lock)
	}
	if !s.Stands() {
		s.Out, s.Why = time.Since(p.out), p.why
	}
	return s
}

// Check is a readiness check. It returns an error once the candidate has been neither
// primary nor queued for longer than Options.Tolerance. It fails immediately if the
// candidate has not yet been either, or if Run has returned.
func (e *Elector) Check() error {
	s := e.Standing()
	if s.Stands() || s.ever && s.State != Stopped && s.Out <= e.o.Tolerance {
		return nil
	}
	return e.fail(&notStanding{s})
}

// notStanding is the error of Check.
type notStanding struct{ s Standing }

func (n *notStanding) Error() string {
	return fmt.Sprintf("%v for %v (%v): %v", ErrNotStanding, n.s.Out.Round(time.Millisecond), n.s.State, n.s.Why)
}

func (n *notStanding) Unwrap() []error { return []error{ErrNotStanding, n.s.Why} }
