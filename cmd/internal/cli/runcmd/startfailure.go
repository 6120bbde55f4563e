package runcmd

import (
	"context"
	"log/slog"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/driver"
	"holdfast/engine/cluster"
)

// failedToStart tells the service that a job cannot start, and returns cause. It sends only
// the fixed reason, because cause may name addresses that the lock's readers must not see.
func (r *runRequest) failedToStart(ctx context.Context, reason string, cause error) error {
	if r.acquire.OnceFor == "" || r.system != nil {
		return cause
	}
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	var err error
	if r.client, err = r.connect(ctx, slog.DiscardHandler, nil); err != nil {
		r.stderr.Printf("the failure to start was not recorded: %s", exit.Message(err))
		return cause
	}
	defer remote.Close(r.client)
	a := &acquisition{runRequest: r}
	a.checkSchedule(ctx)
	a.reportStartFailure(ctx, reason)
	return cause
}

// reportStartFailure makes the key count as failed. Only a server keeps such reports, for its alerts.
func (a *acquisition) reportStartFailure(ctx context.Context, reason string) {
	if a.client == nil || a.schedule != nil && a.schedule.retired {
		return
	}
	err := a.client.ReportStartFailure(ctx, a.name, cluster.StartFailure{
		Key: a.acquire.OnceFor, Label: a.label, Host: remote.HostName(), Reason: reason, Remember: a.acquire.Remember,
	})
	if err != nil && driver.KindOf(err) != driver.Unsupported {
		a.stderr.Printf("the failure to start was not recorded: %s", exit.Message(err))
	}
}
