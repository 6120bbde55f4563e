package locker

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"holdfast/internal/client/ctxerr"
	"holdfast/internal/client/runs"
	"holdfast/internal/sleep"
)

const (
	// requeuePause spaces the requests of a call whose service is failing.
	requeuePause = 200 * time.Millisecond
	// maxGatePause is the longest pause between two grants whose gate's database is down.
	maxGatePause = 2 * time.Second
)

// An explicitWait is a limit on the wait for a lock.
type explicitWait struct {
	began time.Time
	limit time.Duration
}

func (w *explicitWait) end() time.Time { return w.began.Add(w.limit) }

// LimitWait makes the request wait for at most d from now, also through outages.
func (r *Request) LimitWait(d time.Duration) { r.wait = &explicitWait{began: time.Now(), limit: d} }

// HasLimitedWait reports whether [Request.LimitWait] was called.
func (r *Request) HasLimitedWait() bool { return r.wait != nil }

// A CheckedDriver has reached its service while it was created.
type CheckedDriver interface{ CheckedService() }

func (c *Client) hasReachedService() bool {
	_, checked := c.driver.(CheckedDriver)
	return checked || c.Stats().Sessions > 0
}

// acquirePatiently is [Client.Acquire] for a job or a limited wait. While a gate's database is
// down, it releases the lock and asks again, so that a host that reaches the database gets its
// turn. Without a limit on the wait, it does so for one TTL.
func (c *Client) acquirePatiently(ctx context.Context, req Request) (*Handle, error) {
	var outage error
	var unusedGrant uint64 // the one that the outage has spoiled
	var giveUp time.Time
	if req.wait != nil {
		giveUp = req.wait.end()
	}
	for pause := requeuePause; ; pause = min(2*pause, maxGatePause) {
		h, err := c.obtainWithin(ctx, req)
		switch run := runs.Of(err); {
		case outage != nil && isOccupied(err) && req.wait != nil && !time.Now().Before(giveUp):
			return nil, outage // the holder may be failing too, and then all hosts would report a skip
		case outage != nil && run != nil && run.Grant == unusedGrant:
			return nil, outage // the service could not refund the key
		case err != nil:
			return nil, err
		}
		outage = h.armOrRelease(ctx, &req)
		if outage == nil {
			if err := h.start(ctx, &req); err != nil {
				return nil, err
			}
			return h, nil
		}
		unusedGrant = h.token.Number
		if giveUp.IsZero() {
			giveUp = time.Now().Add(c.cfg.TTL)
		}
		left := time.Until(giveUp)
		if !errors.Is(outage, ErrUnavailable) || left <= 0 {
			return nil, outage
		}
		if !sleep.For(ctx, min(pause/2+rand.N(pause/2), left)) {
			return nil, errors.Join(contextError(ctx), outage)
		}
	}
}

// isOccupied reports whether a request was refused because of a current holder.
func isOccupied(err error) bool {
	run := runs.Of(err)
	return isBusy(err) || run != nil && run.Outcome == runs.Running
}

// obtainWithin is [Client.obtain] with the request's limit on the wait, if it has one.
func (c *Client) obtainWithin(ctx context.Context, req Request) (*Handle, error) {
	switch {
	case req.wait == nil:
		return c.obtainThroughOutages(ctx, req, false)
	case req.wait.limit == 0:
		return c.try(ctx, req)
	}
	waiting, cancel := context.WithDeadline(ctx, req.wait.end())
	defer cancel()
	h, err := c.obtainThroughOutages(waiting, req, true)
	if err == nil || waiting.Err() == nil || ctx.Err() != nil || runs.Of(err) != nil {
		return h, err
	}

	// A short wait may have ended before the service could answer, although the lock is free.
	last, cancel := context.WithTimeout(ctx, c.cfg.OpenTimeout)
	defer cancel()
	h, lastErr := c.try(last, req)
	if lastErr == nil || runs.Of(lastErr) != nil || !isBusy(err) {
		return h, hideOwnDeadline(ctx, lastErr)
	}
	return nil, hideOwnDeadline(ctx, err)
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
	if c.hasReachedService() {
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
