package runcmd

import (
	"context"
	"errors"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/engine/cluster"
)

const (
	// requeuePause spaces the tries of a run whose sessions are lost one after another.
	requeuePause = 100 * time.Millisecond
	// outcomePause spaces the requests for a running key on a server that cannot wait for its outcome.
	outcomePause = 2 * time.Second
)

// An acquisition is one run's effort to get its lock. It gathers the facts for [decide], and
// carries out the verdicts.
type acquisition struct {
	*runRequest
	spent    time.Duration // the part of --wait that passed without a server
	deadline time.Time     // of the wait for the lock; zero: none
	outage   error         // why the service was last unreachable, or nil
}

// close ends the session and closes the connection.
func (a *acquisition) close() {
	if !a.abandoned { // otherwise closing would wait for the release
		a.conn.Close()
	}
}

// get acquires the lock. If the waiting session or an unused grant is lost, it queues
// again until --wait expires.
func (a *acquisition) get(ctx context.Context) (heldLock, error) {
	if err := a.checkNested(ctx, a.acquire.OnceFor, a.acquire.Shared, a.acquire.Try || a.wait > 0); err != nil {
		return nil, err
	}
	if a.wait > 0 {
		a.deadline = a.host.now().Add(a.wait - a.spent)
	}
	a.checkSchedule(ctx)
	for {
		lock, err := a.attempt(ctx)
		if err != nil && ctx.Err() != nil {
			return nil, err // a signal
		}
		switch v := decide(a.terms(), a.gather(ctx, err)); v.action {
		case runCommand:
			return lock, nil
		case queueAgain:
			a.note("%v", v.why)
			a.pause(ctx, requeuePause)
		case awaitOutcome:
			a.pause(ctx, outcomePause)
		case awaitService:
			a.reportOutage(v.why)
			a.pause(ctx, requeuePause)
		case skip, fail:
			if v.unstarted {
				a.reportStartFailure(ctx, "its lock was held for other work")
			}
			return nil, v.why
		}
	}
}

// attempt asks for the lock once.
func (a *acquisition) attempt(ctx context.Context) (heldLock, error) {
	queued, stop := a.announceWait(ctx)
	defer stop()
	request := backend.Request{Name: a.name, AcquireOptions: a.acquire, Run: a.keyRequest(), Queued: queued}
	if !a.deadline.IsZero() {
		request.Wait = max(a.deadline.Sub(a.host.now()), time.Nanosecond) // 0 would be no limit
	}
	return a.conn.Acquire(ctx, request)
}

// pause sleeps for d, but not beyond the deadline.
func (a *acquisition) pause(ctx context.Context, d time.Duration) {
	if !a.deadline.IsZero() {
		d = min(d, a.deadline.Sub(a.host.now()))
	}
	a.host.sleep(ctx, d)
}

func (a *acquisition) expired() bool { return !a.deadline.IsZero() && !a.host.now().Before(a.deadline) }

func (r *runRequest) terms() terms {
	return terms{
		lock: r.name, key: r.acquire.OnceFor, scheduled: r.schedule != nil,
		try: r.acquire.Try, bounded: r.wait > 0, conflictCode: r.conflictCode,
		limit: r.waitLimit(), advice: r.advice(), unreachable: r.service.Unreachable,
	}
}

// gather looks up what the result of an attempt leaves open.
func (a *acquisition) gather(ctx context.Context, err error) facts {
	f := facts{err: err, expired: a.expired(), outage: a.outage, now: a.host.now()}
	closed := errors.Is(err, holdfast.ErrClosed) && cluster.RunOf(err) == nil
	if closed {
		f.closedBy = a.closedBy(ctx)
	}
	busy := errors.Is(err, holdfast.ErrBusy)
	if timeout, ok := errors.AsType[*backend.Timeout](err); ok {
		busy = timeout.Holder != ""
	}
	if (busy || closed) && a.acquire.OnceFor != "" {
		f.ownRun = a.ownRun(ctx)
	}
	return f
}

func (a *acquisition) closedBy(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, backend.LookupTimeout)
	defer cancel()
	if l, err := a.conn.Inspect(ctx, a.name); err == nil && l.Closed {
		return l.ClosedCause
	}
	return ""
}

// ownRun returns the run of this start's key, or nil if the key is not known to have run.
func (a *acquisition) ownRun(ctx context.Context) *cluster.Run {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	recent, _ := a.conn.Newest(ctx, a.name)
	for _, run := range recent {
		if run.Key == a.acquire.OnceFor {
			return &run
		}
	}
	return nil
}
