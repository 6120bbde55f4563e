package core

import (
	"cmp"
	"iter"
	"slices"
)

// JobStatus summarizes a lock that has runs, a schedule or a failure to start. Its times
// are in Unix milliseconds, and 0 if unknown. The runs are shared and read only.
type JobStatus struct {
	Lock             string
	Schedule         Schedule // zero unless it is declared
	Retired, Running bool
	LastRun          *Run // the newest that has ended or failed to start
	LastSuccess      *Run
	SucceededAt      int64 // of a declared job, it outlasts LastSuccess
	ExpectedSince    int64 // the schedule's occurrences after this time have had no success
	Estimate         int64 // when it is overdue, judging by its runs
	Keys, FailedKeys int
	ForgottenEarly   uint32 // 0 for a job that is only too frequent for the default retention
	FailureRule      FailureRule
	RestartedAt      int64  // occurrences before this time are not expected
	Owner            uint64 // as in [SetJob]
	Provisional      bool   // as in [DeclareJob]

	job *job
}

// Runs returns at most [MaxRuns] ended runs and a running one, oldest first.
func (j *JobStatus) Runs() []*Run { return j.job.all() }

// Declared reports whether the job has a schedule.
func (j *JobStatus) Declared() bool { return j.Schedule.declared() }

func (s *State) jobStatus(m monitor, j *job) JobStatus {
	v := JobStatus{Lock: m.lock, Schedule: m.schedule, ExpectedSince: m.since, FailureRule: m.failures, RestartedAt: m.restarted, Owner: m.owner}
	v.Provisional = m.provisional
	if j != nil {
		v.Retired, v.Running, v.Estimate = j.retired, j.running() != nil, j.estimate
		v.Keys, v.FailedKeys, v.job = len(j.runs)+j.archived, j.failures, j
		if j.brokePromise || s.version < ConfirmVersion {
			v.ForgottenEarly = j.forgottenEarly(s.clock)
		}
		v.LastRun, v.LastSuccess = j.newest(func(r *Run) bool { return r.Outcome != RunRunning }), j.lastSuccess()
	}
	if m.succeeded {
		v.SucceededAt = m.since
	} else if v.LastSuccess != nil {
		v.SucceededAt = v.LastSuccess.EndedUnixMilli()
	}
	for _, r := range m.unstarted {
		if !s.endedRun(j, r.Key).Failing() {
			v.FailedKeys++
		}
		if v.LastRun == nil || r.Ended >= v.LastRun.Ended {
			v.LastRun = r
		}
	}
	return v
}

func (s *State) jobOf(name string) *job {
	l, _ := s.lock(name)
	return l.job
}

// Job returns the status of a job, if the lock is one.
func (s *State) Job(name string) (JobStatus, bool) {
	m, j := s.monitor(name), s.jobOf(name)
	return s.jobStatus(m, j), j != nil || !m.empty()
}

// Failures returns the latest failure of each failed key, newest first and at most limit.
func (s *State) Failures(name string, limit int) []*Run {
	j, unstarted := s.jobOf(name), s.monitor(name).unstarted
	runs := j.without(func(r *Run) bool { return !r.Failing() })
	if len(runs) < limit {
		for _, a := range s.archive.failures(j) {
			runs = append(runs, a.run())
		}
	}
	for _, u := range unstarted {
		runs = append(slices.DeleteFunc(runs, func(r *Run) bool { return r.Key == u.Key }), u)
	}
	slices.SortStableFunc(runs, func(a, b *Run) int { return cmp.Or(cmp.Compare(b.Ended, a.Ended), cmp.Compare(b.Grant, a.Grant)) })
	return runs[:min(len(runs), limit)]
}

// Jobs returns the jobs by name, from one name up to but excluding another; "" is no end.
func (s *State) Jobs(from, to string) iter.Seq[JobStatus] {
	return func(yield func(JobStatus) bool) {
		next, more := from, true
		// monitorsBefore yields the jobs without runs from next up to end; "" is no end.
		monitorsBefore := func(end string) {
			ascendFrom(s.monitors.Tree, monitor{lock: next}, func(m monitor) bool {
				if end != "" && m.lock >= end {
					return false
				}
				more = more && (s.jobOf(m.lock) != nil || yield(s.jobStatus(m, nil)))
				return more
			})
		}
		s.eachLock(next, func(l *lock) bool {
			if to != "" && l.name >= to {
				return false
			}
			if l.job != nil {
				monitorsBefore(l.name)
				next = l.name
				more = more && yield(s.jobStatus(s.monitor(l.name), l.job))
			}
			return more
		})
		monitorsBefore(to)
	}
}

// troubled reports whether j belongs in the index of that name.
func (j *job) troubled() bool { return j.failures > 0 || j.evicted > 0 }

// SurveyJobs calls fn once for every job that is declared, has failed or evicted keys, or
// whose estimate has passed. It then does so for at most others of the remaining jobs,
// those with the most runs first, and returns how many it left out. These cost it nothing.
func (s *State) SurveyJobs(nowUnixMilli int64, others int, fn func(JobStatus)) (omitted int) {
	omitted = s.jobs.Len()
	s.monitors.Ascend(func(m monitor) bool {
		j := s.jobOf(m.lock)
		if j != nil {
			omitted--
		}
		fn(s.jobStatus(m, j))
		return true
	})
	visit := func(j *job) {
		if m := s.monitor(j.lock); m.empty() {
			omitted--
			fn(s.jobStatus(m, j))
		}
	}
	late := func(j *job) bool { return j.estimate != 0 && j.estimate < nowUnixMilli }
	s.troubledJobs.Descend(func(j *job) bool {
		visit(j)
		return true
	})
	s.estimates.Ascend(func(j *job) bool {
		if late(j) && !j.troubled() {
			visit(j)
		}
		return late(j)
	})
	rest := max(omitted-others, 0)
	s.jobs.Descend(func(j *job) bool {
		if omitted > rest && !late(j) && !j.troubled() {
			visit(j)
		}
		return omitted > rest
	})
	return omitted
}

// ScheduleCount returns the number of declared jobs, and its limit.
func (s *State) ScheduleCount() (n, limit int64) { return s.schedules, maxSchedules }

// Declarations returns the names of the declared jobs, each with its owner.
func (s *State) Declarations() iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		s.monitors.Ascend(func(m monitor) bool { return !m.schedule.declared() || yield(m.lock, m.owner) })
	}
}

// ArchivedCount returns the number of archived keys of all locks, and its limit.
func (s *State) ArchivedCount() (n, limit int64) {
	return int64(s.archive.byKey.Len()), int64(s.archive.limit)
}
