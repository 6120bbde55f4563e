package croncmd

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"holdfast/cmd/internal/cli/acquisition"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/cmd/internal/cli/runcmd"
	"holdfast/engine/cluster"
	"holdfast/internal/base/calendar"
	"holdfast/internal/base/pgsetup"
	"holdfast/internal/client/scheduled"
)

type run = cluster.Run

// firstLookPause follows the first look that meets an outage. The pauses double up to maxSleep.
const firstLookPause = time.Second

// catchUp runs the occurrence that was the latest when this replica started, if the job has missed it.
func (s *scheduler) catchUp(ctx context.Context, latest calendar.Occurrence) error {
	newest, err := s.newestRuns(ctx)
	if isOutage(err) && ctx.Err() == nil {
		s.logf("job %q: cannot tell yet whether an occurrence was missed; still trying: %s", s.Name, exit.Message(err))
	}
	for pause := firstLookPause; isOutage(err); pause = min(2*pause, maxSleep) {
		s.clock.sleep(ctx, min(pause-rand.N(pause/2), latest.Next.Sub(s.clock.now())))
		if ctx.Err() != nil || !s.clock.now().Before(latest.Next) {
			return nil
		}
		newest, err = s.newestRuns(ctx)
	}
	if err != nil || ctx.Err() != nil {
		return err
	}
	previous, isMissed := s.missed(newest, latest)
	s.logf("job %q has the schedule %s in %s; the next occurrence is at %s",
		s.Name, s.Calendar.Expressions(), s.Calendar.Zone(), s.format(latest.Next))
	if !isMissed || s.clock.now().Before(latest.At) { // the clock may have gone back during the look
		return nil
	}
	s.reportPassed(s.latest(previous).Next, latest)
	if s.clock.now().Before(latest.Next) {
		s.runOccurrence(ctx, latest, true)
	} else { // it fell due during the look
		s.reportPassed(latest.At, s.latest(latest.Next))
	}
	return nil
}

// missed reports whether the latest occurrence may still need a run, and returns the occurrence of the
// job's newest run. Nobody expects a past occurrence of a new job, or of one whose schedule was edited.
func (s *scheduler) missed(newest []run, latest calendar.Occurrence) (previous time.Time, isMissed bool) {
	// A run with a key of its caller's, such as a repair, says nothing about the schedule.
	i := slices.IndexFunc(newest, func(r run) bool { return r.Schedule != "" })
	if i < 0 || !s.Calendar.Is(newest[i].Schedule, "", latest.At) {
		return previous, false
	}
	previous, err := time.Parse(time.RFC3339, newest[i].Key)
	if err != nil || previous.After(latest.At) {
		return previous, false // this host's clock is behind
	}
	own := slices.IndexFunc(newest, func(r run) bool { return r.Key == latest.Key() })
	if own < 0 {
		return previous, true
	}
	switch newest[own].Outcome {
	case cluster.RunSucceeded:
		return previous, false
	case cluster.RunFailed, cluster.RunLost:
		return previous, s.RetryFailed
	}
	// A run that has not started, or whose host dies before the command's start, leaves its key free.
	return previous, true
}

// firstLook reads the job's runs and declares it, on a connection of its own.
func firstLook(ctx context.Context, job runcmd.CronJob, warn func(string, ...any)) ([]run, error) {
	conn, retry, err := job.Service.Connect(ctx, backend.Settings{Warn: warn})
	if retry {
		return nil, outage{err}
	} else if err != nil {
		return nil, markOutage(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	newest, err := conn.NewestRuns(ctx, job.Name)
	if err != nil {
		return nil, explain(ctx, job, err)
	}
	start := scheduled.Start{Calendar: job.Calendar}
	replaced, err := start.Announce(ctx, conn, job.Name, remote.OperatorName())
	if replaced != nil {
		warn("job %q was declared as %s, and is now declared as %s",
			job.Name, render.ScheduleText((*cluster.Schedule)(replaced)), acquisition.DescribeCalendar(job.Calendar))
	}
	if err == nil {
		return newest, nil
	}
	if err = explain(ctx, job, err); isOutage(err) {
		return nil, err
	}
	warn("warning: job %q could not be declared before its next run: %s", job.Name, exit.Message(err))
	return newest, nil
}

// explain words the failure of a call, and marks it if it is an outage.
func explain(ctx context.Context, job runcmd.CronJob, err error) error {
	if ctx.Err() != nil || exit.Code(err) == exit.Unreachable {
		return outage{job.Service.Unreachable(err)}
	}
	return markOutage(exit.Explain(err))
}

// An outage is a failure that a later look may not meet.
type outage struct{ error }

// markOutage recognizes a database that is being promoted or restored.
func markOutage(err error) error {
	if pgsetup.MayBecomeWritable(err) || errors.Is(err, pgsetup.ErrRestoring) {
		return outage{err}
	}
	return err
}

func isOutage(err error) bool {
	_, ok := errors.AsType[outage](err)
	return ok
}
