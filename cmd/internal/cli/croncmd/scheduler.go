package croncmd

import (
	"context"
	"fmt"
	"time"

	"holdfast/cmd/internal/cli/cronlink"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/runcmd"
	"holdfast/internal/base/calendar"
	"holdfast/internal/base/sleep"
)

// maxSleep is how soon a jump of the clock is noticed. Timers follow neither that nor a suspension.
const maxSleep = 10 * time.Second

// A clock tells the time of day, and waits.
type clock interface {
	now() time.Time
	sleep(ctx context.Context, d time.Duration)
}

type systemClock struct{}

// now drops the monotonic reading, so that comparisons follow the time of day.
func (systemClock) now() time.Time { return time.Now().Round(0) }

func (systemClock) sleep(ctx context.Context, d time.Duration) { sleep.For(ctx, d) }

// A start asks for one run.
type start struct {
	cronlink.Order
	wait   time.Duration // 0: until the next occurrence
	noWait bool
}

// A result says how a run has ended.
type result struct {
	hasStarted bool // its command, on this replica
	code       int
	killedBy   string // the signal that has killed the run itself, or ""
	err        error  // why there was no run
}

// hadTurn reports whether the command may have run, here or elsewhere. Other results, such as an
// outage, leave that to the occurrence's key.
func (r result) hadTurn() bool {
	return r.err == nil && (r.hasStarted || r.killedBy != "" || r.code == exit.OK || r.code == exit.Conflict)
}

// A scheduler starts the occurrences of one job, one at a time.
type scheduler struct {
	runcmd.CronJob
	clock      clock
	newestRuns func(context.Context) ([]run, error)
	// start returns when the run has ended. The end of its context ends only a run that still waits.
	start func(context.Context, start) result
	logf  func(format string, args ...any)

	history history
}

// serve runs the job until ctx ends. It fails only if the service refuses the first look.
func (s *scheduler) serve(ctx context.Context) error {
	last := s.latest(s.clock.now()) // the latest occurrence that needs no further start
	if err := s.catchUp(ctx, last); err != nil {
		return err
	}
	for ctx.Err() == nil {
		switch now := s.clock.now(); {
		case now.Before(last.At):
			// Waiting for the old time could stall the job for years.
			last = s.latest(now)
			s.logf("job %q: the clock has gone back; the next occurrence is at %s", s.Name, s.format(last.Next))
		case now.Before(last.Next):
			s.clock.sleep(ctx, min(last.Next.Sub(now), maxSleep))
		default:
			due := s.latest(now)
			s.reportPassed(last.Next, due)
			s.runOccurrence(ctx, due, false)
			last = due
		}
	}
	return nil
}

// latest returns the last occurrence that is not after t. Its Next, unlike the calendar's, includes a
// time that summer time skips.
func (s *scheduler) latest(t time.Time) calendar.Occurrence {
	return s.Calendar.Occurrence(t.Add(-calendar.Skew))
}

// reportPassed logs the occurrences from first up to due, which this replica will not start.
func (s *scheduler) reportPassed(first time.Time, due calendar.Occurrence) {
	if !first.Before(due.At) {
		return
	}
	passed := "the occurrence of " + s.format(first) + " was"
	if last := s.latest(due.At.Add(-time.Second)).At; last.After(first) {
		passed = fmt.Sprintf("the occurrences from %s to %s were", s.format(first), s.format(last))
	}
	s.logf("job %q: %s passed over here, because a later one is already due", s.Name, passed)
}

// runOccurrence starts an occurrence unless it is too late or has had its turn, and logs the outcome.
func (s *scheduler) runOccurrence(ctx context.Context, o calendar.Occurrence, catchesUp bool) {
	began := s.clock.now()
	late := began.Sub(o.At)
	// A start in the minute of its occurrence is on time, as that of any other scheduler would be.
	isOnTime := !catchesUp && o.IsDueAt(began)
	outcome := "was not started here, because it is " + output.Duration(late) + " late, which is more than the wait"
	if s.history.has(o) {
		outcome = "was not started again after the clock had gone back"
	} else if isOnTime || (s.Wait == 0 && !s.NoWait) || late < s.Wait {
		request := start{noWait: s.NoWait, wait: s.Wait}
		request.Order = cronlink.Order{Occurrence: o, Zone: s.Calendar.Zone(), CatchesUp: catchesUp}
		if s.Wait > 0 {
			request.wait = max(s.Wait-late.Truncate(time.Second), min(s.Wait, time.Second))
		}
		end := s.start(ctx, request)
		if end.hadTurn() {
			s.history.add(o)
		}
		outcome = end.describe(s.clock.now().Sub(began), ctx.Err() != nil)
	}
	s.logf("job %q: the occurrence of %s %s; %s", s.Name, s.format(o.At), outcome, s.describeNext(ctx, o))
}

// describe completes "the occurrence". Unless all went well, the run has printed the details itself.
func (r result) describe(took time.Duration, isStopping bool) string {
	switch {
	case r.err != nil:
		return fmt.Sprintf("could not be started here: %v", r.err)
	case r.killedBy != "":
		return "has an unknown outcome, because its run was killed here by " + r.killedBy
	case r.hasStarted && r.code == 0:
		return "succeeded here after " + output.Duration(max(took, 0))
	case r.hasStarted:
		return fmt.Sprintf("failed here with exit code %d after %s", r.code, output.Duration(max(took, 0)))
	case r.code == 0:
		return "succeeded elsewhere"
	case isStopping:
		return "was left to the other replicas"
	}
	return fmt.Sprintf("was not run here, and is not known to have succeeded (exit code %d)", r.code)
}

// describeNext says what follows the occurrence o.
func (s *scheduler) describeNext(ctx context.Context, o calendar.Occurrence) string {
	latest := s.latest(s.clock.now())
	text := "the next is at " + s.format(latest.Next)
	if latest.At.After(o.At) {
		text = "the next is that of " + s.format(latest.At) + ", which is already due"
	}
	if ctx.Err() != nil {
		text += ", but this replica is stopping"
	}
	return text
}

func (s *scheduler) format(t time.Time) string {
	return t.In(s.Calendar.Location()).Format("2006-01-02 15:04 MST")
}
