package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/driver"
	"holdfast/internal/calendar"
	"holdfast/internal/node/policy"
	"holdfast/server/core"
)

// FailureRuleNames are the names of the rules for failed keys in requests and responses.
var FailureRuleNames = []string{core.FailuresByRun: "", core.FailuresPerKey: "per-key", core.FailuresUntilSuccess: "until-success"}

// JobRequest asks to declare a job.
type JobRequest struct {
	Lock, By string
	core.Schedule
	AutomaticGrace bool
	Failures       string
}

// command validates the request, and returns it in its stored form with its next three occurrences.
func (r JobRequest) command(now time.Time) (cmd core.DeclareJob, upcoming []time.Time, err error) {
	s := r.Schedule
	s.Cron = strings.TrimSpace(s.Cron)
	if err := cmp.Or(checkLock(r.Lock), parseEvery(&s)); err != nil {
		return cmd, nil, err
	}
	failures := slices.Index(FailureRuleNames, r.Failures)
	err = cmp.Or(
		require((s.Cron == "") != (s.Every == 0), "a job needs either a cron schedule or an interval"),
		require(s.Cron != "" || s.TimeZone == "", "an interval has no time zone"),
		require(s.Cron != "" || s.Every >= time.Second && s.Every <= core.MaxPeriod, "the interval is %v: want 1s to 400 days", s.Every),
		require(!r.AutomaticGrace || s.Cron != "" && s.Grace == 0, "an automatic grace needs a cron schedule, and excludes grace_ms"),
		require(s.Cron == "" || s.Grace >= time.Second || r.AutomaticGrace, "a cron schedule needs a grace of at least 1s, in which the job can run"),
		require(failures >= 0, "failures is %s: want per-key or until-success", quote(r.Failures)),
		checkText("schedule", strings.Join(strings.Fields(s.Cron), " ")), checkText("time_zone", strings.TrimSpace(s.TimeZone)), checkDuration("grace_ms", s.Grace, core.MaxPeriod),
	)
	if err == nil && s.Cron != "" {
		upcoming, err = parseCron(&s, now)
	}
	return core.DeclareJob{SetJob: core.SetJob{Lock: r.Lock, Schedule: s}, Failures: core.FailureRule(failures)}, upcoming, err
}

// parseEvery turns a schedule such as "@every 90m" into an interval. It may have a TZ= prefix.
func parseEvery(s *core.Schedule) (err error) {
	fields := strings.Fields(s.Cron)
	if len(fields) == 3 && strings.Contains(fields[0], "TZ=") {
		fields = fields[1:]
	}
	if len(fields) != 2 || fields[0] != "@every" || s.Every != 0 {
		return nil
	}
	s.Cron, s.TimeZone = "", ""
	s.Every, err = time.ParseDuration(fields[1])
	return require(err == nil, "@every %s: want a duration such as 90m", quote(fields[1]))
}

// parseCron gives a cron schedule its usual spelling, and returns its next three occurrences.
func parseCron(s *core.Schedule, now time.Time) (upcoming []time.Time, _ error) {
	c, err := calendar.Parse(s.Cron, s.TimeZone)
	if err == nil {
		err = c.Check(now)
	}
	if err != nil {
		return nil, Invalid("%v", err)
	}
	s.Cron, s.TimeZone = c.Expressions(), c.Zone()
	for t := c.Next(now); !t.IsZero() && len(upcoming) < 3; t = c.Next(t) {
		upcoming = append(upcoming, t)
	}
	return upcoming, nil
}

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
		cmd, upcoming, err := r.command(time.Now())
		if err != nil {
			return err
		}
		before, err := c.s.declaration(ctx, r.Lock)
		if err != nil {
			return err
		}
		// A job that moves to an earlier hour has not missed today's run. One that is already
		// overdue stays so, or each deployment could hide that it has stopped.
		old, s := before.Job.Schedule, cmd.Schedule
		moved := before.Job.Declared() && !before.Job.Overdue && (old.Cron != s.Cron || old.TimeZone != s.TimeZone)
		cmd.Owner, cmd.IfNew, cmd.Restart = c.identity().ID, ifNew, ifNew || moved
		op.on += describeSchedule(s)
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
	job.addFailures(state, failuresListed)
	return Declaration{Job: job, Now: now.Moment}, nil
}
