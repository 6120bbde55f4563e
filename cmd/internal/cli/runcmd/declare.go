package runcmd

import (
	"context"
	"slices"
	"strings"
	"time"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/driver"
	"holdfast/engine/cluster"
	"holdfast/internal/calendar"
)

// A remedy is what a start does about a declaration that differs from its own schedule.
type remedy string

const (
	reportDifference remedy = "report"
	replaceNow       remedy = "replace"
	replaceIfGranted remedy = "replace if this start gets the run"
)

// A difference is a declared schedule that is not that of a start.
type difference struct {
	declared *cluster.Schedule
	runs     []cluster.Run // the newest first
	own      *schedule
	granted  bool // the start holds the lock for its occurrence
	now      time.Time
}

// remedy says whether the declaration follows the start's schedule. A declaration counts as a run's
// if it is just what the previous run would have declared. A server checks that again, unless the
// caller is an operator.
//
// A replacement must be followed by a run with the new schedule. Otherwise the declaration looks
// like an operator's from then on. A weekly line that is always skipped, on one of the hosts of a
// nightly job, would then hide for a week that the job has stopped. So only the start that runs
// the occurrence replaces it.
func (d difference) remedy() remedy {
	runs := slices.DeleteFunc(slices.Clone(d.runs), func(r cluster.Run) bool { return r.Schedule == "" })
	isOwn := func(r cluster.Run) bool { return d.own.calendar.Is(r.Schedule, "", d.now) }
	key := d.own.occurrence.Key()
	isUnderWay := len(runs) > 0 && runs[0].Key == key && runs[0].Outcome == cluster.RunRunning && isOwn(runs[0])
	if isUnderWay { // on this host, or on another with the same line
		runs = runs[1:]
	}
	declared, err := calendar.Parse(d.declared.Cron, d.declared.TimeZone)
	if err != nil || !d.declared.AutomaticGrace || d.declared.Failures != "" || len(runs) == 0 {
		return reportDifference
	}
	switch previous := runs[0]; {
	case !declared.Is(previous.Schedule, "", d.now):
		return reportDifference
	case declared.Includes(d.own.calendar, d.now) && slices.ContainsFunc(runs, isOwn):
		return reportDifference // a line with only some of the job's schedules
	case d.granted:
		return replaceNow
	case isUnderWay:
		return replaceIfGranted
	case previous.Key == key:
		return reportDifference // another line has run this occurrence
	}
	return replaceIfGranted
}

// checkSchedule declares the job if it can, or makes its declaration follow an edited schedule. It
// warns if the schedule differs from the declared one or else from that of the previous run. The
// job runs in any case.
func (a *acquisition) checkSchedule(ctx context.Context) {
	if s := a.schedule; s != nil && !s.checked {
		s.checked = true
		a.updateDeclaration(ctx, false)
	}
}

// declareGranted makes the replacement that [acquisition.checkSchedule] has left to the holder.
func (a *acquisition) declareGranted(ctx context.Context) {
	if s := a.schedule; s != nil && s.awaitsGrant {
		s.awaitsGrant = false
		a.updateDeclaration(ctx, true)
	}
}

func (a *acquisition) updateDeclaration(ctx context.Context, granted bool) {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	declared, err := a.declare(ctx)
	if err == nil && declared != nil {
		err = a.compareDeclaration(ctx, declared, granted)
	} else if err == nil {
		err = a.comparePreviousRun(ctx)
	}
	// The acquire reports an outage or a missing right itself.
	if kind := driver.KindOf(err); err != nil && ctx.Err() == nil && kind != driver.Unavailable && kind != driver.Denied {
		a.stderr.Printf("warning: the schedule of job %q could not be declared or compared: %s", a.name, exit.Message(err))
	}
}

func (s *schedule) declaration() cluster.Schedule {
	return cluster.Schedule{Cron: s.calendar.Expressions(), TimeZone: s.calendar.Zone(), AutomaticGrace: true}
}

// mayNotDeclare reports whether this caller or this service can declare no job.
func mayNotDeclare(err error) bool {
	kind := driver.KindOf(err)
	return kind == driver.Unsupported || kind == driver.Denied
}

// declare returns the job's declaration, which it makes if possible. That is nil if there is none.
func (a *acquisition) declare(ctx context.Context) (*cluster.Schedule, error) {
	job, err := a.conn.Declare(ctx, a.name, a.schedule.declaration())
	if mayNotDeclare(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	a.schedule.retired = job.Retired
	// Under cron, this would send a mail for each run.
	if job.Schedule == nil && !job.Retired && a.host.atTerminal {
		a.stderr.Printf("warning: job %q was not declared, so it may stop without an alert\n"+
			"a quota or limit may be almost reached: see 'holdfast auth usage' and the leader's log", a.name)
	}
	return job.Schedule, nil
}

func (a *acquisition) compareDeclaration(ctx context.Context, declared *cluster.Schedule, granted bool) error {
	own, now := a.schedule, a.host.now()
	if own.calendar.Is(declared.Cron, declared.TimeZone, now) {
		return nil
	}
	runs, err := a.conn.Newest(ctx, a.name)
	switch (difference{declared, runs, own, granted, now}).remedy() {
	case replaceIfGranted:
		own.awaitsGrant = true
		return nil
	case replaceNow:
		if err = a.conn.Redeclare(ctx, a.name, own.declaration()); err == nil {
			a.stderr.Printf("warning: job %q was declared as %s, but this run's schedule differs; it is now declared as %s\n"+
				"give every host and crontab line all of the job's schedules and the same --time-zone",
				a.name, render.ScheduleText(declared), describeCalendar(own.calendar))
			return nil
		} else if mayNotDeclare(err) {
			err = nil
		}
	case reportDifference:
	}
	a.reportDeclaration(declared)
	return err
}

// reportDeclaration accepts a declaration with further expressions, which other crontab lines start.
func (a *acquisition) reportDeclaration(declared *cluster.Schedule) {
	own := a.schedule.calendar
	if c, err := calendar.Parse(declared.Cron, declared.TimeZone); err == nil && c.Includes(own, a.host.now()) {
		return
	}
	flags := []string{"--time-zone", own.Zone(), "--grace", render.GraceFlag(declared)}
	for expression := range strings.SplitSeq(own.Expressions(), calendar.Separator) {
		flags = append(flags, "--schedule", output.ShellQuote(expression))
	}
	if declared.Failures != "" {
		flags = append(flags, "--failures", output.ShellQuote(declared.Failures))
	}
	a.stderr.Printf("warning: job %q is declared as %s, but this run's schedule differs: %s\n"+
		"give every host and crontab line all of the job's schedules; if this run's are right, an operator can declare them with: %s",
		a.name, render.ScheduleText(declared), describeCalendar(own), a.command("job set", flags))
}

func (a *acquisition) comparePreviousRun(ctx context.Context) error {
	runs, err := a.conn.Newest(ctx, a.name)
	for _, r := range runs {
		previous, unreadable := calendar.Parse(r.Schedule, "")
		if unreadable != nil {
			continue // a run with --once-for
		}
		if own, now := a.schedule.calendar, a.host.now(); !own.Includes(previous, now) || !previous.Includes(own, now) {
			a.stderr.Printf("warning: the previous run of job %q, on %s, had the schedule %s, but this run's schedule differs: %s\n"+
				"give every host and crontab line all of the job's schedules and the same --time-zone, or each runs the job at its own times",
				a.name, output.Printable(r.Host), describeCalendar(previous), describeCalendar(own))
		}
		break
	}
	return err
}
