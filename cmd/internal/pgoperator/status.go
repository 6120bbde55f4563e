package pgoperator

import (
	"slices"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/base/jobtime"
	"holdfast/internal/state/core"
	"holdfast/internal/state/jobhealth"
)

// jobRow is a job's declaration.
type jobRow struct {
	Cron             string
	TimeZone         string `json:"time_zone"`
	EveryMS          int64  `json:"every_ms"`
	GraceMS          int64  `json:"grace_ms"`
	Failures         string
	Since, Restarted time.Time
	Succeeded        bool
	Retired          *time.Time
}

// schedule returns nil unless the job is declared.
func (r jobRow) schedule() *cluster.Schedule {
	if r.Cron == "" && r.EveryMS == 0 {
		return nil
	}
	return &cluster.Schedule{
		Cron: r.Cron, TimeZone: r.TimeZone, Every: time.Duration(r.EveryMS) * time.Millisecond, Grace: time.Duration(r.GraceMS) * time.Millisecond,
		AutomaticGrace: r.Cron != "" && r.GraceMS == 0, Failures: r.Failures,
	}
}

func storedForm(s cluster.Schedule) core.Schedule {
	return core.Schedule{Cron: s.Cron, TimeZone: s.TimeZone, Every: s.Every, Grace: s.Grace}
}

// status is the result of holdfast_read_job.
type status struct {
	Job    jobRow
	Now    time.Time  // by the database's clock, like all the other times
	Recent []struct { // newest first
		Key, Schedule      string
		Running, Succeeded bool
		Started, Ended     time.Time
	}
	LastRun        *cluster.Run
	LastRunFailing bool
	FailedKeyCount int
	FailedKeys     []cluster.Run
}

// runs returns the recent runs as a server keeps them: oldest first, with one ended run for each key.
func (s *status) runs() (runs []*core.Run) {
	ended := map[string]bool{}
	for _, r := range s.Recent {
		if ended[r.Key] {
			continue
		}
		ended[r.Key] = !r.Running
		took := time.Duration(r.Ended.UnixMilli()-r.Started.UnixMilli()) * time.Millisecond
		run := &core.Run{Key: r.Key, Schedule: r.Schedule, Outcome: core.RunFailed, StartedUnixMilli: r.Started.UnixMilli(), Ended: core.Clock(took)}
		if r.Running {
			run.Outcome = core.RunRunning
		} else if r.Succeeded {
			run.Outcome = core.RunSucceeded
		}
		runs = append(runs, run)
	}
	slices.Reverse(runs)
	return runs
}

// judge applies the server's rules.
func (s *status) judge() jobhealth.Health {
	j := core.JobStatus{Retired: s.Job.Retired != nil, FailedKeys: s.FailedKeyCount, ExpectedSince: s.Job.Since.UnixMilli(), RestartedAt: s.Job.Restarted.UnixMilli()}
	if declared := s.Job.schedule(); declared != nil {
		j.Schedule = storedForm(*declared)
	}
	if s.Job.Succeeded {
		j.SucceededAt = j.ExpectedSince
	}
	runs := s.runs()
	j.Keys = len(runs) // a lower bound, which is enough to tell a recurring job
	var estimate jobtime.Estimate
	for _, r := range runs {
		if r.Outcome == core.RunRunning {
			j.Running = true
			continue
		}
		if r.Outcome == core.RunSucceeded {
			j.LastSuccess = r
		}
		j.LastRun = r
		estimate.Add(r.StartedUnixMilli, time.Duration(r.Ended))
	}
	if limit, scheduled := estimate.OverdueAfter(); scheduled && !j.Retired {
		j.Estimate = j.LastRun.StartedUnixMilli + limit.Milliseconds()
	}
	h := jobhealth.Judge(j, runs, s.Now)
	h.LastRunFailing = s.LastRunFailing
	return h
}

// job returns what a server would report, which has its times in whole seconds.
func (s *status) job(name string, h jobhealth.Health) *cluster.Job {
	j := &cluster.Job{
		Name: name, Schedule: s.Job.schedule(), Retired: h.Retired, Running: h.Running, Overdue: h.Overdue,
		NextDue: h.NextDue.Truncate(time.Second), Deadline: h.Deadline.Truncate(time.Second), Missed: h.Missed,
		LastRun: s.LastRun, FailedKeyCount: s.FailedKeyCount, FailedKeys: s.FailedKeys,
	}
	j.LastRunDismissed = s.LastRun != nil && s.LastRun.Outcome != cluster.RunSucceeded && !s.LastRunFailing
	if s.Job.Succeeded {
		j.Succeeded = s.Job.Since.UTC().Truncate(time.Second)
	}
	return j
}
