package core

// RetireJob removes a job's schedule, dismisses its failures, and expects no further run
// until one without a schedule starts. The keys stay.
type RetireJob struct{ Lock string }

func (RetireJob) command() {}

// A retiredJob is the name of a job that was declared, and then retired. It outlasts the job's
// runs, so that a crontab line cannot declare the job again. At most [maxSchedules] are kept.
type retiredJob string

func (r retiredJob) usage() Usage { return Usage{Snapshot: int64(len(r) + 2)} }

// IsRetired reports whether a job is retired, even if it has no runs.
func (s *State) IsRetired(name string) bool {
	j := s.jobOf(name)
	return j != nil && j.retired || s.retired.Has(retiredJob(name))
}

func (t *step) retireJob(c RetireJob) Result {
	if _, ok := t.Job(c.Lock); !ok {
		return (&refusal{rule: ruleNoJob}).saying(clip(c.Lock))
	}
	j := t.jobOf(c.Lock)
	unchanged := j != nil && j.retired && j.failures == 0 && j.evicted == 0 && t.monitor(c.Lock).empty()
	if t.version >= ConfirmVersion && t.monitor(c.Lock).schedule.declared() && t.retired.Len() < maxSchedules {
		t.retired.ReplaceOrInsert(retiredJob(c.Lock))
	}
	t.putMonitor(monitor{lock: c.Lock})
	t.changeJob(c.Lock, func(j *job) {
		t.dismissRuns(j, "")
		j.retired, j.evicted, j.evictedUntil, j.brokePromise = true, 0, 0, false
	})
	return Result{Status: Done, Unchanged: unchanged}
}

// staysRetired returns whether the job of l is retired once r has started. A run with a schedule
// comes from a crontab line, which often outlives the decision to retire its job.
func (t *step) staysRetired(l *lock, r *Run) bool {
	if r.Schedule == "" {
		t.retired.Delete(retiredJob(l.name))
		return false
	}
	return t.IsRetired(l.name)
}
