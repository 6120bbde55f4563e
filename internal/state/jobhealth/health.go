// Package jobhealth has the rules for declaring a job and for judging whether it needs attention.
// The server applies them to its state, and the command line to the PostgreSQL engine's tables.
package jobhealth

import (
	"slices"
	"time"

	"holdfast/internal/base/calendar"
	"holdfast/internal/state/core"
)

const (
	// MissedFor is how long after its deadline an occurrence without a run is reported. The next
	// run of a frequent job ends its being overdue too soon for an alert.
	MissedFor = 10 * time.Minute
	// maxKeyLead is how far a key may be ahead of the service's clock. A host whose clock is
	// wrong by more must not vouch for the future.
	maxKeyLead = 10 * time.Minute
)

// A single job is reported with FailuresShown failed keys, and one in a list with FailuresListed.
const FailuresShown, FailuresListed = 1000, 3

// Health says whether a job needs attention.
type Health struct {
	core.JobStatus
	NextDue, Deadline time.Time // zero if unknown
	Overdue           bool
	Missed            time.Time // a recent occurrence that got no run, or zero
	LastRunFailing    bool      // it has failed, was lost or did not start, and is not dismissed

	runs []*core.Run
}

// Unhealthy reports whether the job is overdue, or has a missed occurrence or failed keys.
func (j *Health) Unhealthy() bool { return j.Overdue || j.FailedKeys > 0 || !j.Missed.IsZero() }

// Matches reports whether the job passes the filters of a list.
func (j *Health) Matches(onlyDeclared, onlyUnhealthy bool) bool {
	return (!onlyDeclared || j.Declared()) && (!onlyUnhealthy || j.Unhealthy())
}

// Judge returns the health of a job. runs are its newest ones, as [core.JobStatus.Runs] has them.
func Judge(status core.JobStatus, runs []*core.Run, now time.Time) Health {
	j := Health{JobStatus: status, LastRunFailing: status.LastRun.Failing(), runs: runs}
	switch {
	case j.Schedule.Every > 0:
		j.NextDue = time.UnixMilli(j.ExpectedSince).UTC().Add(j.Schedule.Every)
		j.Deadline = j.NextDue.Add(j.Schedule.Grace)
	case j.Declared():
		c, err := calendar.Parse(j.Schedule.Cron, j.Schedule.TimeZone)
		if err != nil { // this member lacks the time zone, and must not call the job healthy
			j.Overdue = true
			return j
		}
		if j.NextDue = j.firstDue(c, j.doneUntil(c)); !j.NextDue.IsZero() {
			j.Deadline = j.deadline(c, j.NextDue, j.Running)
		}
		j.Missed = j.findMissed(c, now)
	case j.Estimate != 0:
		j.Deadline = time.UnixMilli(j.Estimate).UTC()
	}
	j.Overdue = !j.Deadline.IsZero() && now.After(j.Deadline)
	return j
}

// standsFor returns the time up to which a run stands for the occurrences. It does not stand for
// one that came while it was running.
func standsFor(r *core.Run) time.Time {
	started := time.UnixMilli(r.StartedUnixMilli)
	if at, err := time.Parse(time.RFC3339, r.Key); err == nil && r.Schedule != "" && at.Before(started.Add(maxKeyLead)) {
		return at
	}
	return started.Add(calendar.Skew)
}

// settles is standsFor for a success. The key of a run with another schedule or time zone says
// nothing about the occurrences of c, so that run counts from its start, like one without a schedule.
func settles(c *calendar.Calendar, r *core.Run) time.Time {
	at, started := standsFor(r), time.UnixMilli(r.StartedUnixMilli)
	if at.Before(started) && r.Schedule != c.String() && !c.Next(at.Add(-time.Second)).Equal(at) {
		return started
	}
	return at
}

// doneUntil returns the time up to which the occurrences need no further run.
func (j *Health) doneUntil(c *calendar.Calendar) time.Time {
	since := time.UnixMilli(j.ExpectedSince)
	switch {
	case j.SucceededAt != j.ExpectedSince:
		return since // the declaration
	case j.LastSuccess != nil && j.LastSuccess.EndedUnixMilli() == j.SucceededAt:
		// A late start can make up for an earlier occurrence than the success before it.
		until := settles(c, j.LastSuccess)
		for _, r := range j.runs {
			if r.Outcome == core.RunSucceeded && time.UnixMilli(r.StartedUnixMilli).Add(maxKeyLead).After(until) && settles(c, r).After(until) {
				until = settles(c, r)
			}
		}
		return until
	}
	return since.Add(calendar.Skew) // only the end of that success is remembered
}

// firstDue returns the first expected occurrence after t.
func (j *Health) firstDue(c *calendar.Calendar, t time.Time) time.Time {
	return c.Next(time.UnixMilli(max(t.UnixMilli(), j.RestartedAt)))
}

// deadline returns when the occurrence at due makes the job overdue.
func (j *Health) deadline(c *calendar.Calendar, due time.Time, running bool) time.Time {
	if j.Schedule.Grace > 0 {
		return due.Add(j.Schedule.Grace)
	}
	return c.AutomaticDeadline(due, running)
}

// findMissed looks between the recent runs for an occurrence that none of them stands for.
func (j *Health) findMissed(c *calendar.Calendar, now time.Time) (missed time.Time) {
	endOf := func(r *core.Run) time.Time {
		if r.Outcome == core.RunRunning {
			return now
		}
		return time.UnixMilli(r.EndedUnixMilli())
	}
	recent := slices.IndexFunc(j.runs, func(r *core.Run) bool { return now.Sub(endOf(r)) < MissedFor+maxKeyLead })
	if recent < 0 {
		return missed
	}
	// Hosts with different clocks can run the occurrences out of order.
	runs := slices.SortedFunc(slices.Values(j.runs[max(recent-1, 0):]), func(a, b *core.Run) int { return standsFor(a).Compare(standsFor(b)) })
	for i, r := range runs[1:] {
		due := j.firstDue(c, standsFor(runs[i]))
		if next := c.Next(due); due.IsZero() || next.IsZero() || next.After(standsFor(r)) {
			continue
		}
		deadline := j.deadline(c, due, false)
		withinGrace := j.Schedule.Grace > 0 && !endOf(r).After(deadline)
		if !withinGrace && now.Sub(deadline) < MissedFor {
			missed = due
		}
	}
	return missed
}
