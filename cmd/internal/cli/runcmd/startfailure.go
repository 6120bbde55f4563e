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
	if r.acquire.OnceFor == "" {
		return cause
	}
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	client, err := r.connect(ctx, slog.DiscardHandler, nil)
	if err == nil {
		defer remote.Close(client)
		err = client.ReportStartFailure(ctx, r.name, cluster.StartFailure{
			Key: r.acquire.OnceFor, Label: r.label, Host: remote.HostName(), Reason: reason, Remember: r.acquire.Remember,
		})
	}
	if err != nil && driver.KindOf(err) != driver.Unsupported {
		r.stderr.Printf("the failure to start was not recorded: %s", exit.Message(err))
	}
	return cause
}
