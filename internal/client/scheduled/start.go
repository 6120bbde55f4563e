// Package scheduled has the rules by which one start of a scheduled job finds its key, its wait
// and its TTL, and keeps the job's declaration. "holdfast run --schedule" and the Go client both
// apply them. The Python and TypeScript clients have copies.
package scheduled

import (
	"slices"
	"time"

	"holdfast/internal/base/calendar"
	"holdfast/internal/client/watchdog"
	"holdfast/internal/driver"
)

// maxTTL bounds the time for which a dead host keeps the lock of a scheduled job.
const maxTTL = 5 * time.Minute

// BusyReason is recorded for an occurrence that has no run, because its wait has ended behind another holder.
const BusyReason = "its lock was held for other work"

// A Start is a schedule, with the occurrence that one start of its job belongs to.
type Start struct {
	Calendar   *calendar.Calendar
	Occurrence calendar.Occurrence
	ZoneGiven  bool          // otherwise the zone is the host's
	Delay      time.Duration // for which the start was held back
	// ByScheduler is true if a scheduler is known to have made the start, however late it is.
	ByScheduler bool
}

// TTL lets a job outlast an outage of its service, while the lease of a dead host still ends early
// in the next occurrence. wait is 0 if the caller has set none.
func TTL(interval, wait time.Duration, retriesFailed bool) time.Duration {
	return BoundTTL(interval/3, wait, retriesFailed)
}

// BoundTTL keeps a TTL within the limits of an automatic one.
func BoundTTL(ttl, wait time.Duration, retriesFailed bool) time.Duration {
	if retriesFailed && wait > 0 {
		ttl = min(ttl, wait/4) // another host must be able to take over within its wait
	}
	return min(max(ttl, watchdog.DefaultTTL), maxTTL)
}

// LimitWait returns wait, but no more than the time until the next occurrence. 0 is no limit.
func (s *Start) LimitWait(wait time.Duration, now time.Time) time.Duration {
	// The delay is added, so that a run whose own start was delayed still has its whole interval.
	left := max(s.Occurrence.Next.Add(s.Delay).Sub(now).Round(time.Millisecond), time.Second)
	if wait == 0 {
		return left
	}
	return min(wait, left)
}

// FindTwin returns the newest of the runs that is this occurrence under another key, and its
// schedule. That run's host has another time zone, or other rules for it.
func (s *Start) FindTwin(newest []driver.Run) (*driver.Run, *calendar.Calendar) {
	if slices.ContainsFunc(newest, func(r driver.Run) bool { return r.Key == s.Occurrence.Key() }) {
		return nil, nil
	}
	for _, r := range newest {
		theirs, notScheduled := calendar.Parse(r.Schedule, "")
		due, notTime := time.Parse(time.RFC3339, r.Key)
		if notScheduled != nil || notTime != nil || theirs.Check(due) != nil {
			continue
		}
		isOtherRegion := s.ZoneGiven && !s.Calendar.Is(r.Schedule, "", due)
		if !isOtherRegion && s.Calendar.IsTwin(s.Occurrence.At, theirs, due) {
			return &r, theirs
		}
	}
	return nil, nil
}

// BeforeGrant returns the runs without the one that the caller's own grant has begun.
func BeforeGrant(newest []driver.Run) []driver.Run {
	isThisGrant := func(r driver.Run) bool { return r.Outcome == driver.RunRunning && r.Attempts <= 1 }
	return slices.DeleteFunc(slices.Clone(newest), isThisGrant)
}
