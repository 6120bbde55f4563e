package service

import (
	"context"
	"fmt"
	"time"

	"holdfast/driver"
	"holdfast/internal/jobhealth"
	"holdfast/internal/node/policy"
	"holdfast/server/core"
)

// JobRequest asks to declare a job.
type JobRequest = jobhealth.Request

// Declaration is a job after [Call.SetJob] or [Call.EnsureJob].
type Declaration struct {
	Job         JobHealth
	Occurrences []time.Time
	Now         Moment
}

// SetJob declares a job's schedule, for an operator.
func (c *Call) SetJob(ctx context.Context, r JobRequest) (Declaration, error) {
	return c.declare(ctx, r, false)
}

// EnsureJob is [Call.SetJob] for a job that is neither declared nor retired. Every run with a
// schedule tries it, so a caller that is no operator leaves no record of its refusal.
func (c *Call) EnsureJob(ctx context.Context, r JobRequest) (Declaration, error) {
	c.s.cfg.Auth.Reload()
	if _, err := c.operatorCredential(); err != nil || !c.identity().Can(policy.Operate, r.Lock) {
		return Declaration{}, Refuse(driver.Denied, "permission denied: declaring a job needs an operator with the operate right on lock %s", quote(r.Lock))
	}
	d, err := c.s.declaration(ctx, r.Lock)
	if err != nil || d.Job.Declared() || d.Job.Retired || c.s.node.Status().Version < core.ConfirmVersion {
		return d, err
	}
	return c.declare(ctx, r, true)
}

func (c *Call) declare(ctx context.Context, r JobRequest, ifNew bool) (d Declaration, err error) {
	op := jobOperation("set-job", r.Lock, r.By)
	err = c.operate(ctx, op, func() error {
		cmd, upcoming, err := r.Command(time.Now())
		if err != nil {
			return Invalid("%v", err)
		}
		before, err := c.s.declaration(ctx, r.Lock)
		if err != nil {
			return err
		}
		cmd.Owner, cmd.IfNew, cmd.Restart = c.identity().ID, ifNew, ifNew || before.Job.Restarts(cmd.Schedule)
		op.on += describeSchedule(cmd.Schedule)
		if _, err := c.s.doAudited(ctx, op, c.s.oldestForm(cmd)); err != nil {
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

// oldestForm keeps a plain declaration working while the cluster is being upgraded.
func (s *Service) oldestForm(cmd core.DeclareJob) core.Command {
	if s.node.Status().Version < core.ConfirmVersion && !cmd.Schedule.NeedsConfirmVersion() && cmd.Failures == core.FailuresByRun {
		return cmd.SetJob
	}
	return cmd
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
	return Declaration{Job: job, Now: now.Moment}, nil
}
