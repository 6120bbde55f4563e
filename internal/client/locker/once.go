package locker

import (
	"context"
	"errors"
	"time"

	"holdfast/internal/client/ctxerr"
	"holdfast/internal/client/runs"
	"holdfast/internal/client/terms"
	"holdfast/internal/sleep"
)

// NoLimit is the wait of [Client.AcquireOnce] that only its context ends.
const NoLimit time.Duration = -1

// requeuePause spaces the requests of a job whose service is failing.
const requeuePause = 200 * time.Millisecond

// AcquireOnce is [Client.Acquire] for a request with a key, with a limit for the wait alone. It
// returns neither a handle nor an error if the job is to be skipped. The run is then the one that
// has the key, or nil if the lock stayed busy.
func (c *Client) AcquireOnce(ctx context.Context, req Request, wait time.Duration) (*Handle, *runs.Run, error) {
	key := terms.Of(req.Extension).Run.Key
	if wait != NoLimit {
		req.wait = &explicitWait{began: time.Now(), limit: wait}
	}
	h, err := c.obtainOnce(ctx, req, wait)
	if err == nil {
		if err := h.prepare(ctx, &req); err != nil {
			return nil, nil, err
		}
		return h, nil, nil
	}
	run := runs.Of(err)
	switch {
	case run == nil && (!isBusy(err) || ctx.Err() != nil):
		return nil, nil, err
	case run == nil:
		c.cfg.Logger.Warn("a key was skipped because its lock stayed busy, and may never run", "lock", req.Lock, "key", key, "error", err)
	case run.Outcome == runs.Failed || run.Outcome == runs.Lost:
		c.cfg.Logger.Warn("a key was skipped although its run did not succeed; RetryFailed would run it again",
			"lock", req.Lock, "key", key, "outcome", run.Outcome)
	}
	return nil, run, nil
}

func isBusy(err error) bool { return errors.Is(err, ErrBusy) || errors.Is(err, ErrHeldByYou) }

// obtainOnce is [Client.obtain] with a limit for the wait.
func (c *Client) obtainOnce(ctx context.Context, req Request, wait time.Duration) (*Handle, error) {
	switch wait {
	case NoLimit:
		return c.obtainThroughOutages(ctx, req, false)
	case 0:
		return c.tryKey(ctx, req)
	}
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	h, err := c.obtainThroughOutages(waiting, req, true)
	if err == nil || waiting.Err() == nil || ctx.Err() != nil || runs.Of(err) != nil {
		return h, err
	}

	// A short wait may have ended before the service could answer, although the lock is free.
	last, cancel := context.WithTimeout(ctx, c.cfg.OpenTimeout)
	defer cancel()
	h, lastErr := c.tryKey(last, req)
	if lastErr == nil || runs.Of(lastErr) != nil || !isBusy(err) {
		return h, hideOwnDeadline(ctx, lastErr)
	}
	return nil, err
}

// hideOwnDeadline keeps the end of a wait from being mistaken for the end of the caller's context.
func hideOwnDeadline(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return err
	}
	return ctxerr.Hide(err)
}

// obtainThroughOutages asks again when the request loses its session, because a job that gives up
// may never run. Without a limit on the wait, it tries to open the next session for one TTL. A
// service that it has never reached may have a wrong address, so that fails at once.
func (c *Client) obtainThroughOutages(ctx context.Context, req Request, limited bool) (*Handle, error) {
	var patientUntil time.Time
	if c.Stats().Sessions > 0 {
		patientUntil = time.Now().Add(c.cfg.TTL)
	}
	for {
		h, err := c.obtain(ctx, &req)
		switch {
		case err == nil || ctx.Err() != nil:
			return h, err
		case errors.Is(err, ErrSessionLost) || errors.Is(err, ErrLost):
			patientUntil = time.Now().Add(c.cfg.TTL)
		case !errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrOverloaded):
			return nil, err
		case !limited && !time.Now().Before(patientUntil):
			return nil, err
		}
		if !sleep.For(ctx, requeuePause) {
			kind, err := interrupted(ctx, err)
			return nil, c.cfg.Errors.CallFailed(req.Op(), req.Lock, kind, err)
		}
	}
}

// tryKey asks for a key without waiting. If the key is running, the error has that run.
func (c *Client) tryKey(ctx context.Context, req Request) (*Handle, error) {
	req.Try = true
	h, err := c.obtain(ctx, &req)
	t := terms.Of(req.Extension)
	if !isBusy(err) || !t.Run.RetryFailed {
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
