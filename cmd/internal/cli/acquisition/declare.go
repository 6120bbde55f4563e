package acquisition

import (
	"context"
	"strings"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
	"holdfast/internal/base/calendar"
	"holdfast/internal/client/scheduled"
)

// prepareClaim is [scheduled.Claim.Prepare] for a start with a schedule.
func (a *Acquisition) prepareClaim(ctx context.Context) {
	if a.Schedule != nil {
		a.Schedule.Prepare(ctx, a.Conn)
		a.Acquire.OnceFor = a.Schedule.Key()
	}
}

// acceptClaim is [scheduled.Claim.Accept] for a start with a schedule.
func (a *Acquisition) acceptClaim(ctx context.Context, lock holder.Lock) bool {
	if a.Schedule == nil {
		return true
	}
	a.noteStart(ctx, lock)
	return a.Schedule.Accept(ctx, a.Conn)
}

// Notice prints what the schedule's claim has found.
func (a *Acquisition) Notice(n scheduled.Notice) {
	own, declared := a.Schedule.Calendar, (*cluster.Schedule)(&n.Declared)
	switch n.Kind {
	case scheduled.TwinFollowed:
		advice := "give all hosts the same --time-zone, or each region its own if the job must run in each"
		if n.Theirs.Zone() == own.Zone() {
			advice = "their rules for that zone differ, so give all hosts the same tzdata"
		}
		a.Stderr.Printf("job %q is due here as %s, but %s has already started that occurrence as %s, with the key %s\n%s",
			a.Name, DescribeCalendar(own), output.Printable(n.Host), DescribeCalendar(n.Theirs), a.Schedule.Key(), advice)
	case scheduled.DeclarationSkipped:
		if a.Host.AtTerminal { // under cron, this would send a mail for each run
			a.Stderr.Printf("warning: job %q was not declared, so it may stop without an alert\n"+
				"a quota or limit may be almost reached: see 'holdfast auth usage' and the leader's log", a.Name)
		}
	case scheduled.DeclarationFailed:
		a.Stderr.Printf("warning: the schedule of job %q could not be declared or compared: %s", a.Name, exit.Message(n.Err))
	case scheduled.DeclarationReplaced:
		a.Stderr.Printf("warning: job %q was declared as %s, but this run's schedule differs; "+
			"it is now declared as %s\n%s",
			a.Name, render.ScheduleText(declared), DescribeCalendar(own), a.scheduleAdvice())
	case scheduled.DeclarationDiffers:
		a.Stderr.Printf("warning: job %q is declared as %s, but this run's schedule differs: %s\n%s\n"+
			"if this run's schedule is right, an operator can declare it with: %s",
			a.Name, render.ScheduleText(declared), DescribeCalendar(own), a.scheduleAdvice(),
			a.Command("job set", setFlags(own, declared)))
	case scheduled.PreviousRunDiffers:
		a.Stderr.Printf("warning: the previous run of job %q, on %s, had the schedule %s, "+
			"but this run's schedule differs: %s\n%s",
			a.Name, output.Printable(n.Host), DescribeCalendar(n.Theirs), DescribeCalendar(own), a.scheduleAdvice())
	}
}

// scheduleAdvice follows the report of a schedule that differs.
func (a *Acquisition) scheduleAdvice() string {
	return "for one command, use the same --schedule and --time-zone everywhere; otherwise " + a.ownNameAdvice()
}

// setFlags returns the flags of "job set" that change only the schedule of a declaration.
func setFlags(own *calendar.Calendar, declared *cluster.Schedule) []string {
	flags := []string{"--time-zone", own.Zone(), "--grace", render.GraceFlag(declared)}
	for expression := range strings.SplitSeq(own.Expressions(), calendar.Separator) {
		flags = append(flags, "--schedule", output.ShellQuote(expression))
	}
	if declared.Failures != "" {
		flags = append(flags, "--failures", output.ShellQuote(declared.Failures))
	}
	return flags
}
