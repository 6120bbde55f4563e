package locker

import (
	"context"
	"errors"
	"fmt"
	"os"

	"holdfast/internal/driver"
)

// errVanished ends a request that has awaited the run of a key, and has been granted that key.
var errVanished = errors.New("the run has vanished")

// A job is the part of an [effort] whose request has a key.
type job struct {
	// isKnown is false until the service has told a call that retries about its key.
	isKnown bool
	awaited *driver.Run // the run whose outcome the call waits for, or nil
}

// AcquireOnce is [Client.Acquire] for a request with a key. It also waits through outages. It
// returns neither a handle nor an error only if the key has succeeded, or if it is running and the
// caller skips a running key. The run is the key's, if that is why there is no handle.
//
// The first request waits behind other keys, and is refused once its own key is running. Only a
// second request awaits that run, so the call knows that it must not take over.
func (c *Client) AcquireOnce(ctx context.Context, req Request) (*Handle, *driver.Run, error) {
	var e effort
	if err := e.beginJob(ctx, c, req); err != nil {
		return nil, nil, err
	}
	return e.runJob(ctx)
}

// beginJob is [effort.begin] for a request with a key.
func (e *effort) beginJob(ctx context.Context, c *Client, req Request) error {
	own := req.Terms.Run
	if err := c.checkNesting(ctx, req.Lock, own.Key); err != nil {
		e.job = nil
		return Wrap("run", req.Lock, ErrHeldByYou, err)
	}
	e.job = new(job)
	e.begin(ctx, c, req)
	e.wait.AwaitsKey = e.wait.IsBounded() && !own.SkipRunning && !own.RetryFailed
	return nil
}

// runJob is [effort.run] with the results of [Client.AcquireOnce].
func (e *effort) runJob(ctx context.Context) (*Handle, *driver.Run, error) {
	h, err := e.run(ctx)
	c, req, run := e.c, e.req, driver.RunOf(err)
	switch {
	case e.job == nil: // it could not begin
		return nil, nil, err
	case e.job.awaited != nil:
		if run, err = e.awaitedOutcome(ctx, err); err != nil {
			return nil, run, err
		}
	case isBusy(err):
		return nil, run, c.reportUndone(req, fmt.Errorf("%w; the work is not done", err))
	case run == nil:
		return h, nil, err
	}
	skipsRunning := req.Terms.Run.SkipRunning || req.asksOnce()
	switch {
	case run.Outcome == driver.RunSucceeded:
		return nil, run, nil
	case run.Outcome != driver.RunRunning:
		err = fmt.Errorf("%w; the work is not done: RetryFailed would run it again", &driver.UsedError{Run: *run})
		return nil, run, c.reportUndone(req, Wrap("run", req.Lock, ErrClosed, err))
	case skipsRunning:
		return nil, run, nil
	}
	return nil, run, Wrap("run", req.Lock, ErrBusy, stillRunning(req, run))
}

// checkNesting fails inside the key's own work, which cannot end before the call does.
func (c *Client) checkNesting(ctx context.Context, lock, key string) error {
	if h := c.enclosing(ctx, lock); h != nil && h.key == key && h.Err() == nil {
		return fmt.Errorf("key %q is being run by the code that is asking for it: locks are not reentrant", key)
	}
	if os.Getenv("HOLDFAST_LOCK") == lock && os.Getenv("HOLDFAST_ONCE_FOR") == key {
		return fmt.Errorf("'holdfast run' started this process for key %q, and locks are not reentrant: remove one of the two calls", key)
	}
	return nil
}

// awaitRun makes the next request wait for the end of a run.
func (e *effort) awaitRun(run *driver.Run) {
	e.c.reportWait(e.req.Lock, run, "a scheduler should pass SkipRunning")
	own := e.req.Terms.Run
	e.req.Terms.Run = &driver.RunRequest{Key: own.Key, Remember: own.Remember, AwaitOutcome: true, SeenRunning: true}
	e.job.awaited = run
	e.wait.AwaitsKey = false // a service that refuses this request as well cannot wait
}

// awaitedOutcome returns the latest state of a key whose run the call has awaited, until it ended
// with err. That is still running if the wait has ended first.
func (e *effort) awaitedOutcome(ctx context.Context, err error) (*driver.Run, error) {
	c, req, seen := e.c, e.req, e.job.awaited
	switch run := driver.RunOf(err); {
	case errors.Is(err, errVanished):
		lost := *seen
		lost.Outcome = driver.RunLost
		err = fmt.Errorf("the run of key %q on %q has vanished, as in a failover, and may have done part of its work", seen.Key, seen.Host)
		return &lost, c.reportUndone(req, Wrap("run", req.Lock, ErrClosed, &driver.UsedError{Run: lost, Err: err}))
	case run != nil:
		return run, nil
	case isBusy(err) && ctx.Err() == nil:
		return seen, nil
	}
	return seen, &driver.UsedError{Run: *seen, Err: err}
}

// ask is [effort.send] for the call's request. A job that retries is never told that it waits for
// its own key, so it asks without RetryFailed first.
func (e *effort) ask(ctx context.Context) (*Handle, error) {
	if e.job == nil || e.job.isKnown || !e.req.Terms.Run.RetryFailed || e.req.asksOnce() {
		return e.send(ctx, e.req)
	}
	h, err := e.send(ctx, withoutRetry(e.req))
	run := driver.RunOf(err)
	e.job.isKnown = err == nil || run != nil
	if run == nil || run.Outcome == driver.RunSucceeded {
		return h, err
	}
	if run.Outcome == driver.RunRunning {
		e.c.reportWait(e.req.Lock, run, "a scheduler should pass SkipRunning instead of RetryFailed")
	}
	return e.send(ctx, e.req)
}

// withoutRetry returns a request that any run of its key refuses.
func withoutRetry(req Request) Request {
	run := *req.Terms.Run
	run.RetryFailed = false
	req.Terms.Run = &run
	return req
}

// reportWait also logs without any set-up, because a scheduler that fills with such calls shows no other sign.
func (c *Client) reportWait(lock string, run *driver.Run, advice string) {
	c.loudLogger().Warn("waiting for the outcome of a running key; "+advice, "lock", lock, "key", run.Key, "label", run.Label, "host", run.Host)
}

// reportUndone logs an error and returns it, because schedulers such as gocron drop a job's error.
func (c *Client) reportUndone(req Request, err error) error {
	c.loudLogger().Warn("the work of a key may never be done", "lock", req.Lock, "key", req.Terms.Run.Key, "error", err)
	return err
}

// stillRunning explains why a call gives up on a running key.
func stillRunning(req Request, run *driver.Run) error {
	advice := "pass WaitAtMost to await its outcome, or SkipRunning to skip it"
	if req.wait != nil {
		advice = fmt.Sprintf("the wait of %v is over", req.wait.limit)
	}
	return &driver.UsedError{Run: *run, Err: fmt.Errorf("key %q is being run by %q on %q: %s", run.Key, run.Label, run.Host, advice)}
}

func isBusy(err error) bool { return errors.Is(err, ErrBusy) || errors.Is(err, ErrHeldByYou) }

// try asks without waiting. If the request's key is running, the error has that run.
func (c *Client) try(ctx context.Context, req Request) (*Handle, error) {
	req.Try = true
	h, err := c.obtain(ctx, &req)
	own := req.Terms.Run
	if !isBusy(err) || own == nil || !own.RetryFailed {
		return h, err
	}

	// A request that retries is not told that the holder is running its key, but any other is.
	// If the lock has become free, that request gets it only for a key that has never run.
	h, secondErr := c.obtain(ctx, new(withoutRetry(req)))
	switch run := driver.RunOf(secondErr); {
	case secondErr == nil:
		return h, nil
	case run == nil:
		return nil, err
	case run.Outcome == driver.RunRunning || run.Outcome == driver.RunSucceeded:
		return nil, secondErr
	default: // the request would have repeated that run, if it had got the lock
		return nil, &driver.UsedError{Run: *run, Err: err}
	}
}
