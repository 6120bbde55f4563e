package pglock

import (
	"context"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
)

var _ driver.Jobs = (*engine)(nil)

// NewestRuns implements [driver.Jobs].
func (e *engine) NewestRuns(ctx context.Context, lock string) ([]Run, error) {
	return e.store().Newest(ctx, lock, pgruns.RunsSearched)
}

// EnsureJob implements [driver.Jobs].
func (e *engine) EnsureJob(ctx context.Context, lock string, d driver.Declaration, _ string) (driver.Job, error) {
	return e.store().Ensure(ctx, lock, d)
}

// ReplaceJob implements [driver.Jobs].
func (e *engine) ReplaceJob(ctx context.Context, lock string, d driver.Declaration, _ string, restart bool) error {
	return e.store().Declare(ctx, lock, d, false, restart)
}

// ReportStartFailure implements [driver.Jobs].
func (e *engine) ReportStartFailure(ctx context.Context, lock string, f driver.StartFailure) error {
	return e.store().ReportStartFailure(ctx, lock, f)
}

// MaxTTL implements [driver.Jobs]. A database has no quotas.
func (e *engine) MaxTTL(context.Context) time.Duration { return 0 }
