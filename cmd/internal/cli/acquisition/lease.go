package acquisition

import (
	"context"
	"fmt"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
)

// connectWithinQuota is connect. It shortens a TTL that the user has not chosen to what the
// service allows.
func (a *Acquisition) connectWithinQuota(ctx context.Context, s backend.Settings) (retry bool, err error) {
	retry, err = a.Connect(ctx, s)
	if err != nil || !a.AutomaticTTL {
		return retry, err
	}
	limit := a.maxTTL(ctx)
	options, grace, invalid := holdfast.RunTiming(limit, a.GivenGrace)
	if limit == 0 || limit >= a.Options.TTL || invalid != nil {
		return false, nil // if --grace does not fit, the acquire names the quota
	}
	a.Conn.Close() // a connection has one TTL
	a.Options, a.Grace = options, grace
	a.KeepUsualPace()
	return a.Connect(ctx, s)
}

func (a *Acquisition) maxTTL(ctx context.Context) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	return a.Conn.MaxTTL(ctx)
}

// checkHolder explains the skip of an occurrence whose holder may be dead, or returns nil. Under a
// schedule's long TTL, such a run counts as running for minutes.
func (a *Acquisition) checkHolder(ctx context.Context) error {
	if !a.AutomaticTTL || a.Options.TTL <= holdfast.DefaultTTL {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	if a.Conn == nil {
		a.takeTurn(ctx)
		if _, err := a.Connect(ctx, backend.Settings{}); err != nil {
			return nil
		}
	}
	l, err := a.Conn.Inspect(ctx, a.Name)
	if err != nil || len(l.Holders) == 0 {
		return nil
	}
	silence := l.Holders[0].LastHeard
	if silence == nil || *silence < holdfast.DefaultTTL {
		return nil
	}
	// A holder that has chosen its TTL renews every sixth of it, so only a longer silence is proof.
	code, ttl := a.ConflictCode, *silence+l.Holders[0].TTLLeft
	if a.Acquire.RetryFailed && *silence > ttl/3 {
		code = a.terms().notRunCode()
	}
	return exit.WithCode(code, fmt.Errorf("job %q was skipped, although its holder has not renewed the lock for %v; to free a dead host's lock sooner, give every host --ttl %v",
		a.Name, silence.Round(time.Second), holdfast.DefaultTTL))
}
