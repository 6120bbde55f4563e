package scheduled

import (
	"context"
	"time"

	"holdfast/internal/base/jobtime"
	"holdfast/internal/driver"
)

// A start is displaced if its host has started other work under the same name for the same
// occurrence. Only one of the two can run, so the skip of the other is no duplicate. Work may differ
// between hosts, as during a deployment.

// promptWithin is how soon after its occurrence a start must come from a scheduler. A later one may
// be an operator's, or follow a deployment.
const promptWithin = 5 * time.Minute

// IsPrompt reports whether a start that began at that time fails if it is displaced.
func (s *Start) IsPrompt(began time.Time) bool { return began.Sub(s.Occurrence.At) <= promptWithin }

// HasOtherSchedule reports whether the host has started the run under another schedule than the claim's.
func (c *Claim) HasOtherSchedule(run *driver.Run, host string, now time.Time) bool {
	isOwnHosts := host != "" && run.Host == host && run.Schedule != ""
	return isOwnHosts && c.Twin == nil && !c.Calendar.Is(run.Schedule, "", now)
}

// ReportDisplaced makes the job count as failed until a later occurrence succeeds. It completes f.
func (c *Claim) ReportDisplaced(ctx context.Context, jobs driver.Jobs, f driver.StartFailure) error {
	if c.Retired {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	f.Key = c.Key() + jobtime.SkippedSuffix // the occurrence's own key is the other work's
	f.Reason = "its host has started other work under this name for the same occurrence"
	return jobs.ReportStartFailure(ctx, c.Lock, f)
}
