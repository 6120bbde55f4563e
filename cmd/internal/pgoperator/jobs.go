package pgoperator

import (
	"cmp"
	"context"
	"iter"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/driver"
	"holdfast/internal/state/core"
	"holdfast/internal/state/jobhealth"
)

// Jobs lists jobs by name. An error ends the sequence.
func (c Client) Jobs(ctx context.Context, f cluster.JobFilter) iter.Seq2[*cluster.Job, error] {
	return func(yield func(*cluster.Job, error) bool) {
		more, err := c.Store.Exists(ctx)
		next := func(after string) ([]namedStatus, error) { return c.page(ctx, f, after) }
		if more && f.Unhealthy && !f.Declared && f.Name == "" {
			next, err = c.pagesOfSuspects(ctx, f.Prefix)
		}
		for after := ""; more && err == nil; {
			var page []namedStatus
			page, err = next(after)
			more = f.Name == "" && len(page) > 0
			for _, item := range page {
				after = item.Name
				if item.Status == nil {
					continue
				}
				h := item.Status.judge()
				if h.Matches(f.Declared, f.Unhealthy) && !yield(item.Status.job(item.Name, h), nil) {
					return
				}
			}
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

type namedStatus struct {
	Name   string
	Status *status // nil if the lock is no job
}

// retiredStatus returns the status of a job of which only its retirement is left, or nil.
func (c Client) retiredStatus(ctx context.Context, name string) (s *status, err error) {
	const query = `SELECT json_build_object('Job', json_build_object('retired', retired), 'Now', now())
FROM @.holdfast_jobs WHERE lock = $1::text AND retired IS NOT NULL`
	err = c.Store.Query(ctx, &s, query, name)
	return s, err
}

func (c Client) page(ctx context.Context, f cluster.JobFilter, after string) (page []namedStatus, err error) {
	if f.Name != "" {
		s, err := c.status(ctx, f.Name, jobhealth.FailuresShown)
		if s == nil && err == nil {
			s, err = c.retiredStatus(ctx, f.Name)
		}
		return []namedStatus{{f.Name, s}}, err
	}
	if f.Declared {
		const query = `SELECT @.holdfast_list_declared_jobs($1::text, $2::text, $3::int)`
		err = c.Store.Query(ctx, &page, query, f.Prefix, after, jobhealth.FailuresListed)
		return page, err
	}
	const query = `SELECT @.holdfast_list_jobs($1::text, $2::text, $3::int)`
	err = c.Store.Query(ctx, &page, query, f.Prefix, after, jobhealth.FailuresListed)
	return page, err
}

func (c Client) status(ctx context.Context, name string, failures int) (s *status, err error) {
	err = c.Store.Query(ctx, &s, `SELECT @.holdfast_read_job($1::text, $2::int)`, name, failures)
	return s, err
}

// SetJob declares when a job must succeed, and returns the next three occurrences.
func (c Client) SetJob(ctx context.Context, name string, s cluster.Schedule, _ string) (*cluster.Job, []time.Time, error) {
	cmd, upcoming, err := c.prepareDeclaration(ctx, name, s)
	if err != nil {
		return nil, nil, err
	}
	before, err := c.status(ctx, name, 0)
	if err != nil {
		return nil, nil, err
	}
	health := cmp.Or(before, &status{}).judge()
	if err := c.Store.Declare(ctx, name, declarationOf(cmd), false, health.Restarts(cmd.Schedule)); err != nil {
		return nil, nil, err
	}
	after, err := c.status(ctx, name, jobhealth.FailuresListed)
	if after == nil {
		return nil, nil, cmp.Or(err, noJob(name))
	}
	return after.job(name, after.judge()), upcoming, err
}

// EnsureJob declares a job that is neither declared nor retired. Every scheduled run calls it, so
// it returns only the job's name, schedule and retirement.
func (c Client) EnsureJob(ctx context.Context, name string, s cluster.Schedule, _ string) (*cluster.Job, error) {
	cmd, _, err := c.prepareDeclaration(ctx, name, s)
	if err != nil {
		return nil, err
	}
	job, err := c.Store.Ensure(ctx, name, declarationOf(cmd))
	return &cluster.Job{Name: name, Schedule: (*cluster.Schedule)(job.Schedule), Retired: job.Retired}, err
}

func (c Client) prepareDeclaration(ctx context.Context, name string, s cluster.Schedule) (core.DeclareJob, []time.Time, error) {
	r := jobhealth.Request{Lock: name, Schedule: storedForm(s), AutomaticGrace: s.AutomaticGrace, Failures: s.Failures}
	r.Provisional = s.Provisional
	cmd, upcoming, err := r.Command(time.Now())
	if err != nil {
		return cmd, nil, refuse(driver.Invalid, "%v", err)
	}
	return cmd, upcoming, c.Store.Require(ctx)
}

func declarationOf(cmd core.DeclareJob) driver.Declaration {
	s := cmd.Schedule
	failures := jobhealth.FailureRuleNames[cmd.Failures]
	return driver.Declaration{
		Cron: s.Cron, TimeZone: s.TimeZone, Every: s.Every, Grace: s.Grace,
		Failures: failures, Provisional: cmd.Provisional,
	}
}

// RetireJob removes a job's schedule, and ends its alerts.
func (c Client) RetireJob(ctx context.Context, name, _ string) error {
	var found bool
	if err := c.change(ctx, &found, `SELECT to_json(@.holdfast_retire($1::text))`, name); err != nil || found {
		return err
	}
	return noJob(name)
}

// DismissFailures stops reporting a failed key, or all if key is nil, and returns their number.
func (c Client) DismissFailures(ctx context.Context, name string, key *string, _ string) (int, error) {
	var n *int
	err := c.change(ctx, &n, `SELECT @.holdfast_dismiss($1::text, $2::text)`, name, *cmp.Or(key, new("")))
	switch {
	case err != nil:
		return 0, err
	case n == nil:
		return 0, noJob(name)
	case *n == 0 && key != nil:
		return 0, refuse(driver.NotFound, "key %q is not among the job's failed keys", *key)
	}
	return *n, nil
}

// ReportStartFailure makes a key count as failed, unless it has succeeded. The key stays free.
func (c Client) ReportStartFailure(ctx context.Context, name string, f cluster.StartFailure) error {
	return c.Store.ReportStartFailure(ctx, name, driver.StartFailure(f))
}

func noJob(name string) error {
	return refuse(driver.NotFound, "no job %q: it has no schedule and no runs", name)
}
