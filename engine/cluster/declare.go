package cluster

import (
	"context"
	"time"

	"holdfast/internal/driver"
)

// declarations lets a locker declare its scheduled jobs.
type declarations struct{ client *Client }

var _ driver.Jobs = observedEngine{}

// NewestRuns implements [driver.Jobs].
func (d declarations) NewestRuns(ctx context.Context, lock string) ([]Run, error) {
	l, err := d.client.Get(ctx, lock, GetOptions{QueueLimit: 1})
	if driver.KindOf(err) == driver.NotFound {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return l.Runs, nil
}

// EnsureJob implements [driver.Jobs].
func (d declarations) EnsureJob(ctx context.Context, lock string, s driver.Declaration, by string) (driver.Job, error) {
	// Reading comes first, because it needs fewer rights and writes nothing to the log.
	for job, err := range d.client.Jobs(ctx, JobFilter{Name: lock}) {
		if err != nil || job.Schedule != nil || job.Retired {
			return declarationOf(job, err)
		}
	}
	return declarationOf(d.client.EnsureJob(ctx, lock, Schedule(s), by))
}

func declarationOf(job *Job, err error) (driver.Job, error) {
	if err != nil {
		return driver.Job{}, err
	}
	return driver.Job{Schedule: (*driver.Declaration)(job.Schedule), Retired: job.Retired}, nil
}

// ReplaceJob implements [driver.Jobs].
func (d declarations) ReplaceJob(ctx context.Context, lock string, s driver.Declaration, by string, _ bool) error {
	_, _, err := d.client.SetJob(ctx, lock, Schedule(s), by)
	return err
}

// ReportStartFailure implements [driver.Jobs].
func (d declarations) ReportStartFailure(ctx context.Context, lock string, f driver.StartFailure) error {
	return d.client.ReportStartFailure(ctx, lock, StartFailure(f))
}

// MaxTTL implements [driver.Jobs].
func (d declarations) MaxTTL(ctx context.Context) time.Duration {
	who, err := d.client.WhoAmI(ctx)
	if err != nil {
		return 0 // the service still enforces the quota
	}
	for _, q := range who.Quotas {
		if q.Name == "max-ttl-ms" {
			return time.Duration(q.Limit) * time.Millisecond
		}
	}
	return 0
}
