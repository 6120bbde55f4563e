package acquisition

import (
	"context"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/internal/driver"
)

// FailedToStart tells the service that a job cannot start, and returns cause. It sends only
// the fixed reason, because cause may name addresses that the lock's readers must not see.
func (a *Acquisition) FailedToStart(ctx context.Context, reason string, cause error) error {
	if a.Acquire.OnceFor == "" {
		return cause
	}
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	if _, err := a.Connect(ctx, backend.Settings{}); err != nil {
		a.Stderr.Printf("the failure to start was not recorded: %s", exit.Message(err))
		return cause
	}
	defer a.Conn.Close()
	a.prepareClaim(ctx)
	a.reportStartFailure(ctx, reason)
	return cause
}

// reportStartFailure makes the key count as failed.
func (a *Acquisition) reportStartFailure(ctx context.Context, reason string) {
	if a.Schedule != nil && a.Schedule.Retired {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	err := a.Conn.ReportStartFailure(ctx, a.Name, driver.StartFailure{
		Key: a.Acquire.OnceFor, Label: a.Label, Host: a.Host.Name, Reason: reason, Remember: a.Acquire.Remember,
	})
	if err != nil && driver.KindOf(err) != driver.Unsupported {
		a.Stderr.Printf("the failure to start was not recorded: %s", exit.Message(err))
	}
}
