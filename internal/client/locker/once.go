package locker

import (
	"context"
	"errors"
	"log/slog"

	"holdfast/internal/client/runs"
	"holdfast/internal/client/terms"
)

// AcquireOnce is [Client.Acquire] for a request with a key. It also waits through outages, and
// returns neither a handle nor an error if the job is to be skipped. The run is then the one that
// has the key, or nil if the lock stayed busy.
func (c *Client) AcquireOnce(ctx context.Context, req Request) (*Handle, *runs.Run, error) {
	key := terms.Of(req.Extension).Run.Key
	h, err := c.acquireArmed(ctx, req, true)
	if err == nil {
		return h, nil, nil
	}
	run := runs.Of(err)
	switch {
	case run == nil && (!isBusy(err) || ctx.Err() != nil):
		return nil, nil, err
	case run == nil:
		c.skipLogger().Warn("a key was skipped because its lock stayed busy, and may never run", "lock", req.Lock, "key", key, "error", err)
	case run.Outcome == runs.Failed || run.Outcome == runs.Lost:
		c.skipLogger().Warn("a key was skipped although its run did not succeed; RetryFailed would run it again",
			"lock", req.Lock, "key", key, "outcome", run.Outcome)
	}
	return nil, run, nil
}

// skipLogger is for work that may never be done, which must be visible without any set-up.
func (c *Client) skipLogger() *slog.Logger {
	if c.ownLogger {
		return c.cfg.Logger
	}
	return slog.Default()
}

func isBusy(err error) bool { return errors.Is(err, ErrBusy) || errors.Is(err, ErrHeldByYou) }

// try asks without waiting. If the request's key is running, the error has that run.
func (c *Client) try(ctx context.Context, req Request) (*Handle, error) {
	req.Try = true
	h, err := c.obtain(ctx, &req)
	t := terms.Of(req.Extension)
	if !isBusy(err) || t.Run == nil || !t.Run.RetryFailed {
		return h, err
	}

	// A request that retries is not told that the holder is running its key, but any other is.
	// If the lock has become free, that request gets it only for a key that has never run.
	withoutRetry := *t.Run
	withoutRetry.RetryFailed = false
	t.Run = &withoutRetry
	req.Extension = &t
	h, secondErr := c.obtain(ctx, &req)
	if run := runs.Of(secondErr); secondErr == nil || run != nil && (run.Outcome == runs.Running || run.Outcome == runs.Succeeded) {
		return h, secondErr
	}
	return nil, err
}
