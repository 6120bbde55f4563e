package holder

import (
	"sync"
	"time"

	"holdfast"
)

// A lapse is the time from one successful renewal of the lease until the answer to the next.
type lapse struct {
	renewed  time.Time     // when the renewal that began it was sent
	length   time.Duration // so far
	quiet    time.Duration // the longest time in which no attempt has ended
	failures int
	symptom  symptom // the most telling one among the failures
	err      error   // the latest failure with that symptom
}

// renewals follows the keepalives of a job's session, so that a loss can be explained.
type renewals struct {
	mu      sync.Mutex
	last    time.Time // when the latest attempt ended
	current lapse
	// longest is the lapse that has ended the command, if one has. It need not be the current one,
	// because a renewal can succeed after SIGTERM was sent.
	longest lapse
}

// elapsed also counts a suspension of the machine, which only the wall clock shows.
func elapsed(from, to time.Time) time.Duration {
	return max(to.Sub(from), to.Round(0).Sub(from.Round(0)))
}

// begin forgets the attempts before a command's start.
func (r *renewals) begin(renewed, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = now
	r.current = lapse{renewed: renewed}
	r.longest = r.current
}

// note records an attempt that has just ended.
func (r *renewals) note(p holdfast.PulseInfo, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p.Err != nil {
		r.current.failures++
		if s := symptomOf(p.Err); s >= r.current.symptom {
			r.current.symptom = s
			r.current.err = p.Err
		}
	}
	r.extend(now)
	r.last = now
	if p.Err == nil {
		r.current = lapse{renewed: now.Add(-p.Took)}
	}
}

// longestLapse returns the longest lapse until now.
func (r *renewals) longestLapse(now time.Time) lapse {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.extend(now)
	return r.longest
}

// extend brings the current lapse up to now. r.mu is held.
func (r *renewals) extend(now time.Time) {
	r.current.length = elapsed(r.current.renewed, now)
	r.current.quiet = max(r.current.quiet, elapsed(r.last, now))
	if r.current.length >= r.longest.length {
		r.longest = r.current
	}
}
