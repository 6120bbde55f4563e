package service

import (
	"context"
	"fmt"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/state/core"
	"holdfast/internal/state/jobhealth"
)

// JobRequest asks to declare a job.
type JobRequest = jobhealth.Request

// Declaration is a job after [Call.SetJob] or [Call.EnsureJob].
type Declaration struct {
	Job         JobHealth
	Occurrences []time.Time
	Now         Moment

	state *core.State
}

// isNew reports whether [Call.EnsureJob] would declare the job.
func (d *Declaration) isNew() bool {
	return !d.Job.Declared() && !d.Job.Retired
}

// SetJob declares a job's schedule, for an operator. With the lock right, the holder of a run can
// make an automatic declaration follow that run's schedule, and a scheduler can give it a provisional one.
func (c *Call) SetJob(ctx context.Context, r JobRequest) (Declaration, error) {
	var reason needsOperator
	if isAutomatic(r) && c.hasOnlyLockRight(ctx, r.Lock) {
		d, err := c.followSchedule(ctx, r)
		if reason = asNeedsOperator(err); reason == "" {
			return d, err
		}
	}
	d, err := c.declare(ctx, r, false)
	return d, reason.explain(r.Lock, err)
}

// EnsureJob is [Call.SetJob] for a job that is neither declared nor retired. An automatic
// declaration needs only the lock right, and is skipped near a limit. Every run with a schedule
// tries it, so a caller that lacks the right leaves no record of its refusal.
func (c *Call) EnsureJob(ctx context.Context, r JobRequest) (Declaration, error) {
	r.Provisional = r.Provisional && c.s.node.Status().Version >= core.LimitsVersion
	if isAutomatic(r) && c.hasOnlyLockRight(ctx, r.Lock) {
		return c.declareAutomatically(ctx, r)
	}
	if _, err := c.operator(ctx, r.Lock); err != nil {
		return Declaration{}, Deny(driver.LacksRight,
			"permission denied: declaring job %s needs the lock right and an automatic grace without a rule for failures, or else an operator", quote(r.Lock))
	}
	c.local = true // an operator's call is not forwarded
	before, err := c.s.declaration(ctx, r.Lock)
	if err != nil || !before.isNew() {
		return before, err
	}
	if cmd, _, invalid := r.Command(time.Now()); invalid == nil && isAutomatic(r) {
		if n, limit := before.state.ScheduleCount(); n >= limit {
			return c.skipDeclaration(before, "the cluster has no room for another declared job")
		}
		if limit := c.storageLimit(before, cmd, 1); limit != "" {
			return c.skipDeclaration(before, limit)
		}
	}
	d, err := c.declare(ctx, r, true)
	if isAutomatic(r) && isFull(err) {
		return c.skipDeclaration(before, err.Error())
	}
	return d, err
}

func (c *Call) declare(ctx context.Context, r JobRequest, ifNew bool) (d Declaration, err error) {
	op := jobOperation("set-job", r.Lock, r.By)
	err = c.operate(ctx, op, func() error {
		cmd, upcoming, err := r.Command(time.Now())
		if err != nil {
			return Invalid("%v", err)
		}
		unlock, err := c.s.jobs.lock(ctx, r.Lock)
		if err != nil {
			return err
		}
		defer unlock()
		before, err := c.s.declaration(ctx, r.Lock)
		if err != nil {
			return err
		}
		if why := checkAutomaticSettings(before); why != nil && cmd.Provisional && !ifNew {
			return Invalid("job %s cannot get a provisional schedule, because %v", quote(r.Lock), why)
		}
		cmd.Owner, cmd.IfNew, cmd.Restart = c.identity().ID, ifNew, ifNew || before.Job.Restarts(cmd.Schedule)
		op.on += describeSchedule(cmd.Schedule)
		if _, err := c.s.doAudited(untilAnswered(ctx), op, cmd); err != nil {
			return err
		}
		if d, err = c.s.declaration(ctx, r.Lock); err != nil {
			return unknownEffect(err)
		}
		d.Occurrences = upcoming
		return nil
	})
	return d, err
}

func describeSchedule(s core.Schedule) string {
	switch {
	case s.Cron == "":
		return fmt.Sprintf(" every %v, grace %v", s.Every, s.Grace)
	case s.Grace == 0:
		return fmt.Sprintf(" at %q in %s, automatic grace", s.Cron, s.TimeZone)
	}
	return fmt.Sprintf(" at %q in %s, grace %v", s.Cron, s.TimeZone, s.Grace)
}

// declaration reads a job, which need not exist.
func (s *Service) declaration(ctx context.Context, lock string) (Declaration, error) {
	state, now, err := s.snapshot(ctx, false)
	if err != nil {
		return Declaration{}, err
	}
	status, _ := state.Job(lock)
	status.Retired = state.IsRetired(lock)
	job := judgeJob(status, time.Now())
	job.addFailures(state, jobhealth.FailuresListed)
	return Declaration{Job: job, Now: now.Moment, state: state}, nil
}
