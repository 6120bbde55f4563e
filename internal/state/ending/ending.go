// Package ending describes the losses, failed runs and long holds that the state machine
// reports for operators. They are no part of the replicated state.
package ending

import "time"

// LongHold is the shortest hold whose healthy end is reported.
const LongHold = 10 * time.Second

// A Cause says why a grant ended or was revoked. Its text is that of the API's events.
type Cause string

// The causes.
const (
	Released      Cause = "released"
	SessionClosed Cause = "ended"
	Cancelled     Cause = "cancelled"
	Expired       Cause = "expired"
	Operator      Cause = "operator"
	MaxHold       Cause = "max-hold"
)

// A Class groups the records that share a limit, so that a flood of one class displaces no other.
type Class uint8

// The classes.
const (
	Losses Class = iota
	FailedRuns
	LongHolds
	// Classes is their number.
	Classes = iota
)

// A Record is the end or the revocation of a grant, or a run that did not start.
type Record struct {
	Revision  int64         // from which the state shows it
	Clock     time.Duration // of the log
	UnixMilli int64         // the leader's time of day; 0 at old cluster versions

	Lock        string
	Label, Host string
	// These are zero for a run that failed before it had the lock.
	Session                        uint64
	Grant, Generation, Incarnation uint64
	Slot                           uint32
	Shared                         bool
	Held                           time.Duration
	GrantedUnixMilli               int64 // 0 at old cluster versions

	Cause    Cause         // why the grant ended; "" if it has not
	Silent   time.Duration // for how long an expired session had not renewed
	Revoked  Cause         // why it was asked to stop; "" if it was not
	Stopping time.Duration // from that request to the end
	By       string        // the operator who revoked it
	FreedBy  string        // the operator who ended it at once, after it had been revoked

	Key        string // of the run
	Failed     bool   // the run failed, or was abandoned
	NotStarted bool
	Reason     string // why it did not start
	HasExit    bool
	ExitCode   int32
	Signal     string
}

// Class returns the class of r.
func (r *Record) Class() Class {
	switch {
	case r.Revoked != "", r.Cause == Expired, r.Cause == Operator, r.Cause == MaxHold:
		return Losses
	case r.Failed, r.NotStarted:
		return FailedRuns
	}
	return LongHolds
}

// TextBytes returns the total length of the texts that clients chose.
func (r *Record) TextBytes() int {
	return len(r.Lock) + len(r.Label) + len(r.Host) + len(r.By) + len(r.FreedBy) + len(r.Key) + len(r.Reason) + len(r.Signal)
}
