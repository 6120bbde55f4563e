// Package arming decides how long the holder of a new grant retries an HTTP or gRPC gate.
// The gates report what kept them from arming, and the lockers and the command retry.
package arming

import "time"

const (
	// DefaultWait is how long an obstacle is retried without an explicit wait.
	DefaultWait = time.Minute
	// Pause spaces the attempts.
	Pause = 200 * time.Millisecond
)

// A Retry is the series of attempts at one gate.
type Retry struct {
	// WaitUntil is the end of the caller's explicit wait, or zero without one.
	WaitUntil time.Time

	// Each obstacle gets its own minute, because a restarted proxy is first unreachable
	// and then undrained.
	since [StoreDown + 1]time.Time
}

// Allows notes the obstacle of an attempt that ran from began to now, and reports whether
// another attempt should follow.
func (r *Retry) Allows(o Obstacle, began, now time.Time) bool {
	if r.since[o].IsZero() {
		r.since[o] = began
	}
	withinDefault := now.Sub(r.since[o]) < DefaultWait
	withinWait := now.Before(r.WaitUntil)
	switch o {
	case Undrained:
		return withinWait || withinDefault
	case Unreachable:
		return withinWait || withinDefault && r.WaitUntil.IsZero()
	}
	return false
}
