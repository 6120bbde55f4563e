package locker

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"holdfast/internal/client/watchdog"
	"holdfast/internal/driver"
)

// AcquireOccurrence is [Client.AcquireOnce] with the key, the wait and the TTL of a schedule.
func (c *Client) AcquireOccurrence(ctx context.Context, req Request, s driver.Schedule) (*Handle, *driver.Run, error) {
	if _, err := c.withTTL(0); err != nil { // a closed client declares nothing
		return nil, nil, Wrap("run", req.Lock, err, nil)
	}
	start := s.Begin(ctx, c.describeCall(req))
	e := effort{due: &occurrence{client: c, req: req, start: start}}
	h, run, err := e.runJob(ctx)
	switch {
	case h == nil && run != nil:
		err = c.checkSkip(ctx, e.req, start, run, err)
	case e.job != nil && isBusy(err) && ctx.Err() == nil:
		start.ReportBusy(ctx)
	}
	return h, run, err
}

var errOtherKey = errors.New("another host has started this occurrence under another key")

// An occurrence is the part of an [effort] that has a schedule.
type occurrence struct {
	client *Client // the one that was called
	req    Request // as the caller has made it
	start  driver.Start
	plan   driver.Plan // that the effort follows; zero before its first request
}

func (o *occurrence) isOutdated() bool { return o.plan != o.start.Plan() }

// followPlan begins the job again if its schedule has found another key or TTL.
func (e *effort) followPlan(ctx context.Context) error {
	o := e.due
	if o == nil || !o.isOutdated() {
		return nil
	}
	o.plan = o.start.Plan()
	owner, err := o.client.withTTL(o.plan.TTL)
	if err != nil {
		return Wrap("run", o.req.Lock, err, nil)
	}
	return e.beginJob(ctx, owner, withPlan(o.req, o.plan))
}

// checkSkip returns the error of a call that has met another run of its key. err is the error so far.
func (c *Client) checkSkip(ctx context.Context, req Request, start driver.Start, run *driver.Run, err error) error {
	if run.Outcome != driver.RunSucceeded && run.Outcome != driver.RunRunning {
		return err
	}
	undone := start.CheckSkip(ctx, run)
	if undone == nil {
		return err
	}
	undone = c.reportUndone(req, Wrap("run", req.Lock, ErrClosed, &driver.UsedError{Run: *run, Err: undone}))
	if run.Outcome == driver.RunRunning {
		return err // the caller has said whether a running key is an error
	}
	return undone
}

func (c *Client) describeCall(req Request) driver.ScheduledCall {
	call := driver.ScheduledCall{
		Lock: req.Lock, RetryFailed: req.Terms.Run.RetryFailed, ChoosesTTL: !c.cfg.HasGivenTTL,
		By: cmp.Or(c.cfg.Label, c.cfg.Host), Logger: c.loudLogger(),
		Label: c.cfg.Label, Host: c.cfg.Host, Remember: req.Terms.Run.Remember,
	}
	call.Jobs, _ = c.driver.(driver.Jobs)
	if req.wait != nil {
		call.Wait = req.wait.limit
	}
	return call
}

// withPlan returns the request for an occurrence. A wait of 0 stays.
func withPlan(req Request, plan driver.Plan) Request {
	run := *req.Terms.Run
	run.Key = plan.Key
	run.Schedule = plan.Schedule
	run.Occurrence = plan.Occurrence
	if run.Remember == 0 {
		run.Remember = plan.Remember
	} else {
		run.Remember = max(run.Remember, plan.MinRemember)
	}
	req.Terms.Run = &run
	if !req.asksOnce() {
		req.LimitWait(max(time.Until(plan.WaitUntil).Round(time.Millisecond), time.Millisecond))
	}
	return req
}

// Occurrence returns the time of the grant's key if that comes from a schedule, or else zero.
func (h *Handle) Occurrence() time.Time {
	if h.run == nil {
		return time.Time{}
	}
	return h.run.Occurrence
}

// withTTL returns a client on the same driver whose sessions have a TTL. 0 selects that of c.
// Closing c closes it.
func (c *Client) withTTL(ttl time.Duration) (*Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.mu.closed:
		return nil, ErrLockerClosed
	case ttl == 0 || ttl == c.cfg.TTL:
		return c, nil
	case c.mu.children[ttl] != nil:
		return c.mu.children[ttl], nil
	}

	child := New(c.driver, c.cfg)
	child.parent = c
	child.cfg.Settings = scaleTiming(c.cfg.Settings, ttl)
	child.ownClock = c.ownClock
	child.ownLogger = c.ownLogger
	c.mu.children[ttl] = child
	return child, nil
}

// scaleTiming returns a client's settings for another TTL.
func scaleTiming(own watchdog.Settings, ttl time.Duration) watchdog.Settings {
	scale := func(d time.Duration) time.Duration {
		return time.Duration(math.Round(float64(d) * float64(ttl) / float64(own.TTL)))
	}
	return watchdog.Settings{
		TTL: ttl,
		// The margin's share of the TTL is the difference of clock rates that it covers.
		Margin: scale(own.Margin),
		// A long lease is renewed as often as the client's own, because a holder learns of a revoke
		// and of its maximum hold from its renewals.
		Interval:    min(scale(own.Interval), own.Interval),
		CallTimeout: min(scale(own.CallTimeout), own.CallTimeout),
	}
}

// root returns the client that the user has created.
func (c *Client) root() *Client { return cmp.Or(c.parent, c) }

// children returns the clients that [Client.withTTL] has made.
func (c *Client) children() []*Client {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.mu.children))
}

// holdsWithOtherTTL reports whether the user's client has a grant of the lock outside c.
func (c *Client) holdsWithOtherTTL(lock string) bool {
	root := c.root()
	for _, other := range append(root.children(), root) {
		other.mu.Lock()
		s := other.mu.current
		other.mu.Unlock()
		if other != c && s != nil && s.holds(lock) {
			return true
		}
	}
	return false
}

// closeChildren closes them all at the same time as c, so that their functions share one grace
// period. The result waits for them, and returns their errors.
func (c *Client) closeChildren(ctx context.Context) (wait func() []error) {
	children := c.children()
	results := make(chan error, len(children))
	for _, child := range children {
		go func() { results <- child.Close(ctx) }()
	}
	return func() (errs []error) {
		for range children {
			errs = append(errs, <-results)
		}
		return errs
	}
}
