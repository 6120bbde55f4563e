package cluster

import (
	"context"
	"errors"
	"iter"
	"time"

	"holdfast/engine/cluster/internal/mux"
	"holdfast/internal/driver"
	"holdfast/internal/wire"
	"holdfast/internal/wire/holdfastv1"
)

// A Schedule says when a job must succeed. It has either Cron or Every.
type Schedule struct {
	Cron     string        // five fields, or a name such as @daily; semicolons separate several
	TimeZone string        // of Cron; default UTC
	Every    time.Duration // the longest time between two successes
	Grace    time.Duration // how long after it is due a run may succeed; Cron needs one
	// AutomaticGrace replaces Grace. A run must then start within an hour, and succeed within an
	// hour after the next occurrence. A job that runs more often has its own interval instead.
	AutomaticGrace bool
	// Failures is "per-key" to report a failed key until that key succeeds, or "until-success" to
	// let any success end the report. By default, a success of "holdfast run --schedule" ends it.
	Failures string
	// Provisional marks what "holdfast cron" has declared at its start. Any run with another schedule
	// may replace it. It is ignored without AutomaticGrace, and with Failures.
	Provisional bool
}

func (s Schedule) message() *holdfastv1.Schedule {
	return &holdfastv1.Schedule{
		Cron: s.Cron, TimeZone: s.TimeZone, EveryMs: wire.MillisUp(s.Every), GraceMs: wire.MillisUp(s.Grace), AutomaticGrace: s.AutomaticGrace, Failures: s.Failures,
		Provisional: s.Provisional,
	}
}

// A Job is a lock that has runs, a schedule or a failure to start. Unknown times are zero.
type Job struct {
	Name                      string
	Schedule                  *Schedule // nil unless it is declared
	Retired, Running, Overdue bool
	NextDue                   time.Time // the first occurrence after the last success
	Deadline                  time.Time // when it becomes overdue; an estimate without a Schedule
	Succeeded                 time.Time // the end of the last success
	LastRun                   *Run      // the newest that has ended or failed to start
	LastRunDismissed          bool      // as in [Lock]
	FailedKeyCount            int
	FailedKeys                []Run     // the newest 3, or 1,000 with [JobFilter.Name]
	Missed                    time.Time // an occurrence that got no run, for ten minutes after its deadline
}

// JobFilter selects jobs. The zero value selects all.
type JobFilter struct {
	Name, Prefix string // at most one of them
	Declared     bool
	Unhealthy    bool // overdue, or with a missed occurrence or failed keys
}

// SetJob declares when a job must succeed, and returns the next three occurrences of
// [Schedule.Cron]. It is an audited operator call; by names the operator.
func (c *Client) SetJob(ctx context.Context, name string, s Schedule, by string) (*Job, []time.Time, error) {
	if s.Every < 0 || s.Grace < 0 {
		return nil, nil, invalid(name, "set job: the interval or the grace is negative")
	}
	res, err := plainCall(ctx, c.mux, always, clients.SetJob, &holdfastv1.SetJobRequest{Lock: name, Schedule: s.message(), By: by})
	if err != nil {
		return nil, nil, err
	}
	var occurrences []time.Time
	for _, text := range res.GetOccurrences() {
		occurrences = append(occurrences, mux.ParseTime(text))
	}
	return jobOf(res.GetJob()), occurrences, nil
}

// EnsureJob is [Client.SetJob] for a job that is neither declared nor retired. It returns
// another job as it is. A refusal is not audited.
//
// With [Schedule.AutomaticGrace] and without [Schedule.Failures], the lock right is enough. Near
// a quota or limit, the server skips such a declaration, and the job then has no Schedule.
func (c *Client) EnsureJob(ctx context.Context, name string, s Schedule, by string) (*Job, error) {
	res, err := plainCall(ctx, c.mux, always, clients.EnsureJob, &holdfastv1.EnsureJobRequest{Lock: name, Schedule: s.message(), By: by})
	if err != nil {
		return nil, err
	}
	return jobOf(res.GetJob()), nil
}

// RetireJob removes a job's schedule, and ends its alerts until it is declared again or has a run
// without a schedule. Its keys stay used. It is audited. It needs an operator, or the lock right
// for a job with an automatic declaration.
func (c *Client) RetireJob(ctx context.Context, name, by string) error {
	_, err := plainCall(ctx, c.mux, ifNot, clients.RetireJob, &holdfastv1.RetireJobRequest{Lock: name, By: by})
	return err
}

// DismissFailures stops reporting a failed key, or all if key is nil, and returns their
// number. It frees no key. It is an audited operator call.
func (c *Client) DismissFailures(ctx context.Context, name string, key *string, by string) (int, error) {
	res, err := plainCall(ctx, c.mux, ifNot, clients.DismissFailures, &holdfastv1.DismissFailuresRequest{Lock: name, Key: key, By: by})
	return int(res.GetDismissed()), err
}

// ClearRuns is [Client.ClearRun] for all runs under a prefix that ended at least olderThan
// ago. It works in batches, so after an error it may have cleared more than it returns.
func (c *Client) ClearRuns(ctx context.Context, prefix string, olderThan time.Duration, by string) (cleared int, _ error) {
	if olderThan < 0 {
		return 0, invalid(prefix, "clear runs: the age is %v: want 0 or more", olderThan)
	}
	req := &holdfastv1.ClearRunsRequest{Prefix: prefix, OlderThanMs: wire.MillisUp(olderThan), By: by}
	for {
		res, err := plainCall(ctx, c.mux, ifNot, clients.ClearRuns, req)
		cleared += int(res.GetCleared())
		if e, failed := errors.AsType[*driver.Error](err); failed && cleared > 0 {
			e.Outcome = driver.Unknown // earlier batches have taken effect
		}
		if res.GetNext() == "" {
			return cleared, err
		}
		req.From = res.GetNext()
	}
}

// Jobs lists jobs by name. An error ends the sequence.
func (c *Client) Jobs(ctx context.Context, f JobFilter) iter.Seq2[*Job, error] {
	return func(yield func(*Job, error) bool) {
		req := &holdfastv1.ListJobsRequest{Lock: f.Name, Prefix: f.Prefix, Declared: f.Declared, Unhealthy: f.Unhealthy}
		for more := true; more; {
			res, err := plainCall(ctx, c.mux, always, clients.ListJobs, req)
			if e, failed := errors.AsType[*driver.Error](err); failed {
				yield(nil, asRead(e))
				return
			}
			for _, m := range res.GetJobs() {
				if !yield(jobOf(m), nil) {
					return
				}
				req.After = m.GetLock()
			}
			more = res.GetMore()
		}
	}
}

// StartFailure describes a job that failed before it acquired its lock.
type StartFailure struct {
	Key                 string
	Label, Host, Reason string        // for display, at most 256 bytes each
	Remember            time.Duration // as in [AcquireOptions]
}

// ReportStartFailure makes a key count as failed, unless it has succeeded. The key stays
// free. A holder uses [Client.RefundPeriod] instead.
func (c *Client) ReportStartFailure(ctx context.Context, name string, f StartFailure) error {
	req := &holdfastv1.ReportStartFailureRequest{Lock: name, Key: f.Key, Label: f.Label, Host: f.Host, Reason: f.Reason, RememberMs: wire.MillisUp(f.Remember)}
	_, err := plainCall(ctx, c.mux, always, clients.ReportStartFailure, req)
	return err
}

func jobOf(m *holdfastv1.Job) *Job {
	j := &Job{
		Name: m.GetLock(), Retired: m.GetRetired(), Running: m.GetRunning(), Overdue: m.GetOverdue(),
		NextDue: mux.ParseTime(m.GetNextDue()), Deadline: mux.ParseTime(m.GetDeadline()), Succeeded: mux.ParseTime(m.GetSucceeded()),
		LastRun: mux.DecodeRun(m.GetLastRun()), FailedKeyCount: int(m.GetFailedKeyCount()), Missed: mux.ParseTime(m.GetMissed()),
		LastRunDismissed: m.GetLastRun().GetDismissed(),
	}
	if s := m.GetSchedule(); s != nil {
		j.Schedule = &Schedule{
			Cron: s.GetCron(), TimeZone: s.GetTimeZone(),
			Every: wire.FromMillis(s.GetEveryMs()), Grace: wire.FromMillis(s.GetGraceMs()),
			AutomaticGrace: s.GetAutomaticGrace(), Failures: s.GetFailures(), Provisional: s.GetProvisional(),
		}
	}
	for _, r := range m.GetFailedKeys() {
		j.FailedKeys = append(j.FailedKeys, *mux.DecodeRun(r))
	}
	return j
}
