package service

import (
	"slices"
	"strings"
	"time"

	"holdfast/server/core"
)

const (
	// The service is not told a job's schedule, and infers it from the gaps between runs. A
	// job has a schedule once minPauses of them have lasted minPause. Runs that follow each
	// other directly, as in a backfill, promise no further run.
	minPause, minPauses = 30 * time.Second, 2
	// minLateness is the least delay that makes a job overdue.
	minLateness = 5 * time.Minute

	maxJobsScanned = 50_000
	maxJobsListed  = 100
)

// JobHealth says whether a lock with runs needs attention.
type JobHealth struct {
	Lock           string
	LastRun        *core.Run // the newest that has ended, or nil
	LastSuccess    *core.Run // or nil
	Overdue        bool
	ForgottenEarly uint32
}

// Failed reports whether the last ended run failed or was lost.
func (j JobHealth) Failed() bool { return j.LastRun != nil && j.LastRun.Outcome != core.RunSucceeded }

// JobReport describes the jobs at one moment.
type JobReport struct {
	Unhealthy, Healthy []JobHealth // by name
	Incomplete         bool        // there were too many to examine
}

// surveyJobs reports on the readable locks that have runs.
func surveyJobs(s *core.State, now Moment, readable func(lock string) bool) (r JobReport) {
	scanned := 0
	s.EachJob(func(v core.JobView) bool {
		scanned++
		r.Incomplete = scanned > maxJobsScanned
		if r.Incomplete || !readable(v.Lock) {
			return !r.Incomplete
		}
		j := JobHealth{Lock: v.Lock, LastSuccess: v.LastSuccess, ForgottenEarly: v.ForgottenEarly}
		if len(v.Ended) > 0 {
			j.LastRun = v.Ended[len(v.Ended)-1]
			limit, scheduled := overdueAfter(v.Ended)
			j.Overdue = scheduled && now.Run(j.LastRun).StartedAgo > limit
		}
		if j.Failed() || j.Overdue {
			r.Unhealthy = append(r.Unhealthy, j)
		} else {
			r.Healthy = append(r.Healthy, j)
		}
		return true
	})
	byName := func(a, b JobHealth) int { return strings.Compare(a.Lock, b.Lock) }
	slices.SortFunc(r.Unhealthy, byName)
	slices.SortFunc(r.Healthy, byName)
	return r
}

// overdueAfter returns how long after the start of the last run the next one should have
// ended. It uses the longest interval, so that a job that skips weekends is not overdue on them.
func overdueAfter(ended []*core.Run) (limit time.Duration, scheduled bool) {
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
