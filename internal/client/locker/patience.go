package locker

import (
	"context"
	"errors"
	"time"

	"holdfast/internal/client/ctxerr"
	"holdfast/internal/client/waiting"
	"holdfast/internal/driver"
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

// asksOnce reports whether the wait is 0.
func (r *Request) asksOnce() bool { return r.wait != nil && r.wait.limit == 0 }

func (c *Client) hasReachedService() bool {
	_, checked := c.driver.(driver.CheckedDriver)
	return checked || c.root().Stats().Sessions > 0
}

// newWait returns the wait of a request that begins now.
func (c *Client) newWait(req *Request, job bool) waiting.Wait {
	switch {
	case req.Try || req.asksOnce():
		return waiting.Wait{Limit: waiting.Once}
	case req.wait != nil:
		return waiting.Wait{Limit: waiting.Given, Until: req.wait.end()}
	}
	w := waiting.Wait{Persistent: job, Patience: c.cfg.TTL}
	if job && c.hasReachedService() {
		w.Reached(time.Now())
	}
	return w
}

// send makes one request within the wait, or the last try after it.
func (e *effort) send(ctx context.Context, req Request) (*Handle, error) {
	switch {
	case req.wait == nil:
		return e.obtain(ctx, req)
	case req.asksOnce():
		return e.c.try(ctx, req)
	case e.expired != nil:
		return e.c.tryLast(ctx, req, e.expired)
	}
	ctx, cancel := context.WithDeadline(ctx, e.wait.Until)
	defer cancel()
	return e.obtain(ctx, req)
}

// obtain keeps what the request learns about the lock's limit, so that a call logs that only once.
func (e *effort) obtain(ctx context.Context, req Request) (*Handle, error) {
	h, err := e.c.obtain(ctx, &req)
	e.req.awaitedLimit = req.awaitedLimit
	return h, err
}

// tryLast follows a request that has ended with its wait, and with err.
func (c *Client) tryLast(ctx context.Context, req Request, err error) (*Handle, error) {
	last, cancel := context.WithTimeout(ctx, c.cfg.OpenTimeout)
	defer cancel()
	h, lastErr := c.try(last, req)
	keyIsUsed := driver.RunOf(lastErr) != nil && !(isBusy(err) && isUnstarted(req, lastErr))
	if lastErr == nil || keyIsUsed || !isBusy(err) {
		return h, hideOwnDeadline(ctx, lastErr)
	}
	if errors.Is(lastErr, ErrHeldByYou) {
		return nil, AlsoMatching(hideOwnDeadline(ctx, err), ErrHeldByYou)
	}
	return nil, hideOwnDeadline(ctx, err)
}

// isUnstarted reports whether a request that stayed queued has waited for a holder of its own key
// that is still arming, and may give the key back. The start of that run would have refused it.
func isUnstarted(req Request, refusal error) bool {
	own := req.Terms.Run
	return own != nil && !own.RetryFailed && driver.RunOf(refusal).Outcome == driver.RunRunning
}

// hideOwnDeadline keeps the end of a wait from being mistaken for the end of the caller's context.
func hideOwnDeadline(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return err
	}
	return ctxerr.Hide(err)
}
