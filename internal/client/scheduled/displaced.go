package scheduled

import (
	"context"
	"time"

	"holdfast/internal/base/calendar"
	"holdfast/internal/base/jobtime"
	"holdfast/internal/driver"
)

// A start is displaced if other work was started under the same name for the same occurrence. Only
// one of the two can run, so the skip of the other is no duplicate. Commands and time zones may differ
// between hosts, as during a deployment. Other expressions count on any host, because each container
// has a host name of its own.

// promptWithin is how soon after its occurrence a start must come from a scheduler. A later one may
// be an operator's, or follow a deployment.
const promptWithin = 5 * time.Minute

// IsPrompt reports whether a start that began at that time fails if it is displaced.
func (s *Start) IsPrompt(began time.Time) bool {
	return s.ByScheduler || began.Sub(s.Occurrence.At) <= promptWithin
}

// HasOtherSchedule reports whether the run has other expressions than the claim, or else is the
// host's own and has another time zone.
func (c *Claim) HasOtherSchedule(run *driver.Run, host string, now time.Time) bool {
	theirs, err := calendar.Parse(run.Schedule, "")
	switch {
	case err != nil || c.Twin != nil:
		return false
	case host != "" && run.Host == host:
		return !c.Calendar.Is(run.Schedule, "", now)
	}
	return !c.Calendar.Is(theirs.Expressions(), c.Calendar.Zone(), now)
}

// ReportDisplaced makes the job count as failed until a later occurrence succeeds. It completes f.
func (c *Claim) ReportDisplaced(ctx context.Context, jobs driver.Jobs, f driver.StartFailure) error {
	if c.Retired {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	f.Key = c.Key() + jobtime.SkippedSuffix // the occurrence's own key is the other work's
	f.Reason = "other work was started under this name for the same occurrence"
	return jobs.ReportStartFailure(ctx, c.Lock, f)
}
