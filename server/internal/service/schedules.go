package service

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"holdfast/driver"
	"holdfast/internal/node/policy"
	"holdfast/server/core"
	"holdfast/server/internal/calendar"
)

// normalizeSchedule validates c, and moves a TZ= prefix or an @every into its own field.
func normalizeSchedule(c *core.Schedule) error {
	fields := strings.Fields(c.Cron)
	if len(fields) > 0 {
		if zone, ok := strings.CutPrefix(strings.TrimPrefix(fields[0], "CRON_"), "TZ="); ok {
			if c.TimeZone != "" && c.TimeZone != zone {
				return Refuse(driver.Invalid, "the schedule has two time zones: %s and %s", quote(zone), quote(c.TimeZone))
			}
			c.TimeZone, fields = zone, fields[1:]
		}
	}
	if len(fields) == 2 && fields[0] == "@every" && c.Every == 0 {
		every, err := time.ParseDuration(fields[1])
		if err != nil {
			return Refuse(driver.Invalid, "@every %s: want a duration such as 90m", quote(fields[1]))
		}
		c.Every, c.TimeZone, fields = every, "", nil
	}
	c.Cron = strings.Join(fields, " ")
	if c.Cron != "" {
		c.TimeZone = cmp.Or(c.TimeZone, "UTC")
	}
	return cmp.Or(
		require((c.Cron == "") != (c.Every == 0), "a job needs either a cron schedule or an interval"),
		require(c.Cron != "" || c.TimeZone == "", "an interval has no time zone"),
		require(c.Cron != "" || c.Every >= time.Second && c.Every <= core.MaxPeriod, "the interval is %v: want 1s to 400 days", c.Every),
		require(c.Cron == "" || c.Grace >= time.Second, "a cron schedule needs a grace of at least 1s, in which the job can run"),
		checkText("schedule", c.Cron), checkText("time_zone", c.TimeZone), checkDuration("grace_ms", c.Grace, core.MaxPeriod),
	)
}

// upcoming returns the next three occurrences of a cron schedule.
func upcoming(s core.Schedule, now time.Time) (times []time.Time, _ error) {
	if s.Cron == "" {
		return nil, nil
	}
	c, err := calendar.Parse(s.Cron, s.TimeZone)
	if err != nil {
		return nil, Refuse(driver.Invalid, "%v", err)
	}
	for t := c.Next(now); !t.IsZero() && len(times) < 3; t = c.Next(t) {
		times = append(times, t)
	}
	return times, require(len(times) > 0, "schedule %q never occurs: check its day and month", s.Cron)
}

func jobOperation(call, lock, by string) *operation {
	return &operation{call: call, lock: lock, by: by, on: fmt.Sprintf("job %q", Clip(lock)), attrs: []any{"lock", loggedName(lock)}}
}

// Declaration is the result of [Call.SetJob].
type Declaration struct {
	Job         JobHealth
	Occurrences []time.Time
	Now         Moment
}

// SetJob declares a job's schedule, for an operator.
func (c *Call) SetJob(ctx context.Context, lock string, s core.Schedule, by string) (d Declaration, err error) {
	op := jobOperation("set-job", lock, by)
	err = c.operate(ctx, op, func() (err error) {
		if err := cmp.Or(checkLock(lock), normalizeSchedule(&s)); err != nil {
			return err
		}
		if d.Occurrences, err = upcoming(s, time.Now()); err != nil {
			return err
		}
		if s.Cron != "" {
			op.on += fmt.Sprintf(" at %q in %s, grace %v", s.Cron, s.TimeZone, s.Grace)
		} else {
			op.on += fmt.Sprintf(" every %v, grace %v", s.Every, s.Grace)
		}
		if _, err := c.s.doAudited(ctx, op, core.SetJob{Lock: lock, Schedule: s, Owner: c.identity().ID}); err != nil {
			return err
		}
		r, err := c.s.node.Read(ctx, false)
		if err != nil {
			return unknownEffect(err)
		}
		status, _ := r.State.Job(lock)
		d.Job, d.Now = judgeJob(status, time.Now()), c.s.now()
		d.Job.addFailures(r.State, failuresListed)
		return nil
	})
	return d, err
}

// RetireJob ends a job's alerts, for an operator.
func (c *Call) RetireJob(ctx context.Context, lock, by string) error {
	op := jobOperation("retire-job", lock, by)
	return c.operate(ctx, op, func() error {
		if err := checkLock(lock); err != nil {
			return err
		}
		_, err := c.s.doAudited(ctx, op, core.RetireJob{Lock: lock})
		return err
	})
}

// DismissFailures dismisses a failed key for an operator, or all if key is nil.
func (c *Call) DismissFailures(ctx context.Context, lock string, key *string, by string) (dismissed uint64, err error) {
	op, cmd, invalid := jobOperation("dismiss-failures", lock, by), core.DismissFailures{Lock: lock}, checkLock(lock)
	if key != nil {
		op.on = fmt.Sprintf("key %q of %s", Clip(*key), op.on)
		cmd.Key, invalid = *key, cmp.Or(invalid, checkRunKey("key", *key))
	}
	err = c.operate(ctx, op, func() error {
		if invalid != nil {
			return invalid
		}
		res, err := c.s.doAudited(ctx, op, cmd)
		dismissed = res.Number
		return err
	})
	return dismissed, err
}

// ReportStartFailure records that a job failed before it acquired its lock.
func (c *Call) ReportStartFailure(ctx context.Context, cmd core.StartFailed) error {
	err := cmp.Or(
		checkLock(cmd.Lock), checkRunKey("key", cmd.Key), checkText("label", cmd.Label), checkText("host", cmd.Host), checkText("reason", cmd.Reason),
		checkDuration("remember_ms", cmd.Remember, core.MaxPeriod), c.authorize(ctx, onLock(policy.Lock, cmd.Lock)),
	)
	if err != nil {
		return err
	}
	cmd.Remember, cmd.Owner = cmp.Or(cmd.Remember, core.DefaultRemember), c.identity().ID
	_, err = c.s.do(ctx, cmd)
	return err
}
