package service

import (
	"context"
	"slices"
	"time"

	"holdfast/internal/server/contention"
	"holdfast/internal/server/history"
	"holdfast/internal/state/core"
	"holdfast/internal/state/jobhealth"
	"holdfast/internal/state/policy"
)

const (
	// InspectLock lists this many waiters, and this many ended grants, refusals and records of each class.
	inspectWaiters, inspectRecords = 1000, 50
	// waitBytes bounds the size of a queue or a step of a deadlock in a response.
	waitBytes = itemBytes + identityBytes + 2*core.MaxLockName + 2*core.MaxLabel + core.MaxRunKey
)

// Certificate is the earliest expiry in one TLS file of this member.
type Certificate struct {
	Use, File string // as in the labels of the expiry metric
	NotAfter  time.Time
}

// Certificates returns the expiry of each TLS file in use.
func (c *Call) Certificates() []Certificate {
	if c.s.cfg.Certificates == nil {
		return nil
	}
	return c.s.cfg.Certificates()
}

// Diagnosis describes the queues and jobs that a caller may read, and counts what it can list.
type Diagnosis struct {
	contention.Report
	Totals Totals

	JobCount, UnhealthyJobCount int
	Jobs                        []JobHealth // the first ones that are unhealthy or declared
	Capacities                  []Capacity
}

// Diagnose reports on the locks that the caller may read.
func (c *Call) Diagnose(ctx context.Context, stale bool) (r Diagnosis, info ReadInfo, err error) {
	info, err = c.queryAs(ctx, anyIdentity, c.s.pools.lists, stale, nil, func(s *core.State, now Moment) int {
		who := c.identity()
		r.Totals = totalsFor(who, s)
		readable := func(lock string) bool { return who.Can(policy.Read, lock) }
		r.Report = contention.Analyze(s, now.Clock, readable)
		jobs := surveyJobs(s, time.Now(), who, jobhealth.MaxListed)
		r.JobCount = jobs.Total
		r.UnhealthyJobCount = jobs.Unhealthy
		for _, j := range jobs.Overview() {
			r.Jobs = append(r.Jobs, JobHealth{Health: j})
		}
		jobBytes := 0
		for i := range r.Jobs {
			jobBytes += 2 * r.Jobs[i].addFailures(s, jobhealth.FailuresListed) // an unhealthy one is listed twice
		}
		if r.Totals.WholeCluster {
			r.Capacities = c.s.capacities(s)
		}
		waits := len(r.Queues)
		for _, d := range r.Deadlocks {
			waits += len(d.Steps)
		}
		return (waits+2*len(r.Overdue))*waitBytes + jobBytes
	})
	return r, info, err
}

// Inspection is a lock and its recent history, newest first.
type Inspection struct {
	Lock     core.LockView
	Ended    []core.EndedGrant
	Since    core.Clock // of the oldest retained event
	Past     history.Past
	Refusals []core.RefusedToken
	Job      *JobHealth // nil if the lock is no job
}

// InspectLock returns a lock with its history. A free lock has only a name.
func (c *Call) InspectLock(ctx context.Context, name string, stale bool) (in Inspection, info ReadInfo, err error) {
	info, err = c.queryAs(ctx, onLock(policy.Read, name), c.s.pools.lists, stale, checkLock(name), func(s *core.State, _ Moment) int {
		in.Lock, _ = s.Lock(name, inspectWaiters)
		in.Lock.Name = name
		in.Ended, in.Since = s.EndedGrants(name, inspectRecords)
		in.Past = c.s.node.Past(name, s.Revision(), inspectRecords)
		who := c.identity()
		for _, r := range slices.Backward(s.Refused(core.RefusedKept)) {
			if r.Lock == name && len(in.Refusals) < inspectRecords && visibleRefusal(who, &r.RefusedToken) {
				in.Refusals = append(in.Refusals, r.RefusedToken)
			}
		}
		jobBytes := 0
		if status, ok := s.Job(name); ok {
			in.Job = new(judgeJob(status, time.Now()))
			jobBytes = in.Job.addFailures(s, jobhealth.FailuresShown)
		}
		pastBytes := len(in.Past.Records) * (recordBytes + tokenBytes(name))
		return lockBytes(&in.Lock) + jobBytes + pastBytes + (len(in.Ended)+len(in.Refusals))*recordBytes
	})
	return in, info, err
}
