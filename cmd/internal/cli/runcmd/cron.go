package runcmd

import (
	"context"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/cronlink"
	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/gateopen"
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
	r, err := f.run.request(cmd, cmd.Flags().Args(), thisHost(), stderr)
	if err != nil {
		return CronJob{}, err
	}
	if err := r.findCommand(); err != nil {
		return CronJob{}, err
	}
	if err := r.openOutput(ctx, &f.run); err != nil {
		return CronJob{}, err
	}
	closeGates, err := r.openGates(ctx, cmd, &f.run.jobFlags, f.run.limit)
	switch {
	case err == nil:
		closeGates()
	case ctx.Err() == nil && (isGateOutage(err) || gateopen.IsUnreachable(err)): // a replica may boot before its gates
		stderr.Printf("warning: a gate could not be checked: %s", new(outage).describe(err))
	default:
		return CronJob{}, err
	}
	return CronJob{
		Name: r.name, Calendar: r.schedule.Calendar, Service: r.service,
		Wait: f.run.wait, NoWait: f.run.noWait, RetryFailed: f.run.retryFailed,
	}, nil
}

// host returns this host, as a run sees it that cron may have started.
func (f *runFlags) host() (host, error) {
	h := thisHost()
	if !f.startedByCron {
		return h, nil
	}
	link, err := cronlink.Adopt()
	if err != nil {
		return h, exit.WithCode(exit.Usage, err)
	}
	f.order = &link.Order
	h.starter = cronStarter{h.starter, link}
	h.atTerminal = false // it is a scheduler's start, whoever reads its messages
	return h, nil
}

// A cronStarter keeps cron informed, and lets it end the wait.
type cronStarter struct {
	starter
	link *cronlink.Child
}

func (s cronStarter) start(c supervise.Command) supervise.Result {
	end := s.starter.start(c)
	if end.Err == nil {
		s.link.ReportStart()
	}
	return end
}

// interrupts takes the end of cron for a SIGTERM.
func (s cronStarter) interrupts(ctx context.Context) (context.Context, func() syscall.Signal, func()) {
	ctx, signaled, stop := s.starter.interrupts(ctx)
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
