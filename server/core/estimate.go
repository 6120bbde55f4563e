package core

import "time"

const (
	// The schedule of an undeclared job is inferred from the gaps between its runs. It has
	// one once minPauses of them have lasted minPause. Runs that follow each
	// other directly, as in a backfill, promise no further run.
	minPause, minPauses = 30 * time.Second, 2
	// minLateness is the least delay that makes a job overdue.
	minLateness = 5 * time.Minute
)

// estimateDeadline returns the time of day by which another run should have ended, or 0.
func (j *job) estimateDeadline() int64 {
	ended := j.ended()
	limit, scheduled := overdueAfter(ended)
	if !scheduled || j.retired {
		return 0
	}
	return ended[len(ended)-1].StartedUnixMilli + limit.Milliseconds()
}

func jobEstimateLess(a, b *job) bool {
	return a.estimate < b.estimate || a.estimate == b.estimate && a.lock < b.lock
}

// overdueAfter returns how long after the start of the last run the next one should have
// ended. It uses the longest interval, so that a job that skips weekends is not overdue on them.
func overdueAfter(ended []*Run) (limit time.Duration, scheduled bool) {
	var interval, longestRun time.Duration
	pauses := 0
	for i, r := range ended {
		took := time.Duration(r.Ended - r.Started)
		longestRun = max(longestRun, took)
		if i+1 == len(ended) {
			break
		}
		untilNext := time.Duration(ended[i+1].StartedUnixMilli-r.StartedUnixMilli) * time.Millisecond
		interval = max(interval, untilNext)
		if untilNext-took >= minPause {
			pauses++
		}
	}
	return interval + longestRun + max(interval/4, longestRun, minLateness), pauses >= minPauses
}
