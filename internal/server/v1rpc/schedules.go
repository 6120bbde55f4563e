package v1rpc

import (
	"context"
	"time"

	"holdfast/internal/server/service"
	"holdfast/internal/state/core"
	"holdfast/internal/state/jobhealth"
	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
)

func jobRequest(lock, by string, s *pb.Schedule) service.JobRequest {
	return service.JobRequest{Lock: lock, By: by, AutomaticGrace: s.GetAutomaticGrace(), Failures: s.GetFailures(), Schedule: core.Schedule{
		Cron: s.GetCron(), TimeZone: s.GetTimeZone(), Every: wire.FromMillis(s.GetEveryMs()), Grace: wire.FromMillis(s.GetGraceMs()),
	}, Provisional: s.GetProvisional()}
}

func ensureJob(ctx context.Context, c *call, m *pb.EnsureJobRequest) (*pb.EnsureJobResponse, error) {
	d, err := c.EnsureJob(ctx, jobRequest(m.Lock, m.By, m.Schedule))
	return &pb.EnsureJobResponse{Job: jobMessage(d.Now, &d.Job)}, err
}

func setJob(ctx context.Context, c *call, m *pb.SetJobRequest) (*pb.SetJobResponse, error) {
	d, err := c.SetJob(ctx, jobRequest(m.Lock, m.By, m.Schedule))
	out := &pb.SetJobResponse{Job: jobMessage(d.Now, &d.Job)}
	for _, t := range d.Occurrences {
		out.Occurrences = append(out.Occurrences, timeText(t))
	}
	return out, err
}

func retireJob(ctx context.Context, c *call, m *pb.RetireJobRequest) (*pb.RetireJobResponse, error) {
	return &pb.RetireJobResponse{}, c.RetireJob(ctx, m.Lock, m.By)
}

func dismissFailures(ctx context.Context, c *call, m *pb.DismissFailuresRequest) (*pb.DismissFailuresResponse, error) {
	n, err := c.DismissFailures(ctx, m.Lock, m.Key, m.By)
	return &pb.DismissFailuresResponse{Dismissed: uint32(n)}, err
}

func clearRuns(ctx context.Context, c *call, m *pb.ClearRunsRequest) (*pb.ClearRunsResponse, error) {
	n, next, err := c.ClearRuns(ctx, m.Prefix, m.From, wire.FromMillis(m.OlderThanMs), m.By)
	return &pb.ClearRunsResponse{Cleared: uint32(n), Next: next}, err
}

func listJobs(ctx context.Context, c *call, m *pb.ListJobsRequest) (*pb.ListJobsResponse, error) {
	p, err := c.ListJobs(ctx, service.JobFilter{Filter: service.Filter{Lock: m.Lock, Prefix: m.Prefix}, Declared: m.Declared, Unhealthy: m.Unhealthy, After: m.After})
	return &pb.ListJobsResponse{Jobs: messages(p.Info.Moment, p.Items, jobMessage), More: p.More}, err
}

func reportStartFailure(ctx context.Context, c *call, m *pb.ReportStartFailureRequest) (*pb.ReportStartFailureResponse, error) {
	return &pb.ReportStartFailureResponse{}, c.ReportStartFailure(ctx, core.StartFailed{
		Lock: m.Lock, Key: m.Key, Label: m.Label, Host: m.Host, Reason: m.Reason, Remember: wire.FromMillis(m.RememberMs),
	})
}

func jobMessage(now service.Moment, j *service.JobHealth) *pb.Job {
	run := func(r *core.Run) *pb.Run {
		if r == nil {
			return nil
		}
		return runMessage(now.Run(r))
	}
	out := &pb.Job{
		Lock: j.Lock, Retired: j.Retired, Running: j.Running, Overdue: j.Overdue, NextDue: timeText(j.NextDue), Deadline: timeText(j.Deadline),
		LastRun: run(j.LastRun), LastSuccess: run(j.LastSuccess), FailedKeyCount: uint32(j.FailedKeys), Missed: timeText(j.Missed),
	}
	if j.SucceededAt != 0 {
		out.Succeeded = timeText(time.UnixMilli(j.SucceededAt).UTC())
	}
	if s := j.Schedule; j.Declared() {
		out.Schedule = &pb.Schedule{
			Cron: s.Cron, TimeZone: s.TimeZone, EveryMs: wire.Millis(s.Every), GraceMs: wire.Millis(s.Grace),
			AutomaticGrace: s.Cron != "" && s.Grace == 0, Failures: jobhealth.FailureRuleNames[j.FailureRule],
			Provisional: j.Provisional,
		}
	}
	for _, r := range j.Failures {
		out.FailedKeys = append(out.FailedKeys, run(r))
	}
	return out
}

func timeText(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Format(time.RFC3339)
}
