package runcmd

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/cronlink"
	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/internal/base/calendar"
)

// CronFlags are the flags of run, on the command "holdfast cron".
type CronFlags struct{ run runFlags }

// AddCronFlags adds the flags of run to cmd.
func AddCronFlags(cmd *cobra.Command) *CronFlags {
	f := &CronFlags{runFlags{conflictCode: exit.Conflict, limit: 1, order: new(cronlink.Order)}}
	f.run.register(cmd)
	return f
}

// A CronJob is what cron needs to know of a valid command line.
type CronJob struct {
	Name        string
	Calendar    *calendar.Calendar
	Service     backend.Service
	Wait        time.Duration // 0 without --wait
	NoWait      bool
	RetryFailed bool
}

// Check refuses a command line of run, with --schedule, that would fail at every occurrence. It opens
// the gates once, and does not contact the lock service.
func (f *CronFlags) Check(ctx context.Context, cmd *cobra.Command, stderr *diag.AsyncWriter) (CronJob, error) {
	r, err := f.run.request(cmd, cmd.Flags().Args(), holder.ThisHost(), stderr)
	if err != nil {
		return CronJob{}, err
	}
	if err := r.FindCommand(); err != nil {
		return CronJob{}, err
	}
	if err := r.openOutput(ctx, &f.run); err != nil {
		return CronJob{}, err
	}
	closeGates, err := r.OpenGates(ctx, cmd, &f.run.Flags, f.run.limit)
	switch {
	case err == nil:
		closeGates()
	case ctx.Err() == nil && (holder.IsGateOutage(err) || gateopen.IsUnreachable(err)): // a replica may boot before its gates
		stderr.Printf("warning: a gate could not be checked: %s", new(holder.Outage).Describe(err))
	default:
		return CronJob{}, err
	}
	return CronJob{
		Name: r.Name, Calendar: r.Schedule.Calendar, Service: r.Service,
		Wait: f.run.Wait, NoWait: f.run.NoWait, RetryFailed: f.run.retryFailed,
	}, nil
}

// host returns this host, as a run sees it that cron may have started.
func (f *runFlags) host() (holder.Host, error) {
	h := holder.ThisHost()
	if !f.startedByCron {
		return h, nil
	}
	link, err := cronlink.Adopt()
	if err != nil {
		return h, exit.WithCode(exit.Usage, err)
	}
	f.order = &link.Order
	h.Starter = cronStarter{h.Starter, link}
	h.AtTerminal = false // it is a scheduler's start, whoever reads its messages
	return h, nil
}

// checkClock refuses to start an occurrence of cron's if the clock has jumped past the next one, which
// cron starts instead. The wait's timer follows neither a jump nor a suspension of the host.
func (r *runRequest) checkClock() error {
	if !r.isUnderCron {
		return nil
	}
	now := r.Host.Now().Round(0) // only the time of day
	jump := now.Sub(r.Began) - time.Since(r.Began)
	// Without a jump, a run that has got its lock at the end of its wait may start a little late.
	if jump <= calendar.Skew || now.Before(r.Schedule.Occurrence.Next) {
		return nil
	}
	return exit.WithCode(exit.Conflict,
		fmt.Errorf("lock %q: the command was not started, because the clock has jumped to a later occurrence", r.Name))
}

// A cronStarter keeps cron informed, and lets it end the wait.
type cronStarter struct {
	holder.Starter
	link *cronlink.Child
}

func (s cronStarter) Start(c supervise.Command) supervise.Result {
	end := s.Starter.Start(c)
	if end.Err == nil {
		s.link.ReportStart()
	}
	return end
}

// Interrupts takes the end of cron for a SIGTERM.
func (s cronStarter) Interrupts(ctx context.Context) (context.Context, func() syscall.Signal, func()) {
	ctx, signaled, stop := s.Starter.Interrupts(ctx)
	ctx, cancel := context.WithCancel(ctx)
	stopWatching := context.AfterFunc(s.link.Wanted, cancel)
	first := func() syscall.Signal {
		if signaled() == 0 && s.link.Wanted.Err() != nil {
			return syscall.SIGTERM
		}
		return signaled()
	}
	return ctx, first, func() {
		stopWatching()
		stop()
	}
}
