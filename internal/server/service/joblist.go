package service

import (
	"context"
	"slices"
	"time"

	"holdfast/internal/state/core"
	"holdfast/internal/state/jobhealth"
	"holdfast/internal/state/policy"
)

const maxJobsInPage = 1000

// addFailures fills in the failed keys, and returns the size of the job in a response.
func (j *JobHealth) addFailures(s *core.State, limit int) int {
	j.Failures = s.Failures(j.Lock, limit)
	bytes := itemBytes + 2*core.MaxLabel + len(j.Lock) + runBytes(j.LastRun) + runBytes(j.LastSuccess)
	for _, r := range j.Failures {
		bytes += runBytes(r)
	}
	return bytes
}

// surveyJobs counts the jobs that who may read, and keeps at most limit undeclared ones.
// If who may read every lock, the other healthy ones cost nothing.
func surveyJobs(s *core.State, now time.Time, who *policy.Identity, limit int) jobhealth.Report {
	omitted := 0
	r := jobhealth.Summarize(limit, func(add func(jobhealth.Health)) {
		visit := func(status core.JobStatus) { add(judgeJob(status, now).Health) }
		if who.CanAll(policy.Read) {
			omitted = s.SurveyJobs(now.UnixMilli(), limit, visit)
			return
		}
		for _, readable := range who.Locks[policy.Read] {
			for status := range s.Jobs(readable.From, readable.To) {
				visit(status)
			}
		}
	})
	r.Total += omitted
	r.Healthy += omitted
	return r
}

// JobFilter selects jobs.
type JobFilter struct {
	Filter
	Declared, Unhealthy bool
	After               string
}

// ListJobs returns a page of the jobs that the caller may read.
func (c *Call) ListJobs(ctx context.Context, f JobFilter) (p Page[JobHealth], err error) {
	names, failures, pool := policy.Prefix(f.Prefix), jobhealth.FailuresListed, c.s.pools.lists
	if f.Lock != "" {
		names, failures, pool = policy.Range{From: f.Lock, To: f.Lock + "\x00"}, jobhealth.FailuresShown, c.s.pools.lookups
	}
	p.Info, err = c.queryAs(ctx, f.need, pool, false, f.Validate(), func(s *core.State, _ Moment) (bytes int) {
		who, now := c.identity(), time.Now()
		jobs := s.Jobs(max(names.From, f.After+"\x00"), names.To)
		if _, isJob := s.Job(f.Lock); !isJob && f.Lock > f.After && s.IsRetired(f.Lock) {
			jobs = slices.Values([]core.JobStatus{{Lock: f.Lock, Retired: true}}) // only its retirement is left
		}
		for status := range jobs {
			j := judgeJob(status, now)
			if !j.Matches(f.Declared, f.Unhealthy) || !who.Can(policy.Read, j.Lock) {
				continue
			}
			p.More = len(p.Items) == maxJobsInPage || bytes > MaxPageBytes/2
			if p.More {
				break
			}
			bytes += j.addFailures(s, failures)
			p.Items = append(p.Items, j)
		}
		return bytes
	})
	return p, err
}
