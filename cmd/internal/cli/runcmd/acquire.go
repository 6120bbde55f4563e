package runcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/driver"
	"holdfast/engine/cluster"
	"holdfast/internal/foreign"
	"holdfast/internal/sleep"
)

// An acquisition is one run's effort to get its lock.
type acquisition struct {
	*runRequest
	conn   *foreign.Line // nil on our own server
	last   *lastRefusal
	opened uint64 // sessions, before the present try

	spent  time.Duration // the part of --wait that passed without a server
	outage error         // why the service was last unreachable, or nil
}

// close ends the session and closes the connection.
func (a *acquisition) close() {
	if a.abandoned {
		return // closing would wait for the release
	}
	if a.conn != nil {
		_ = a.conn.Close(context.Background())
		return
	}
	_ = a.client.Close(context.Background())
}

// attempt asks for the lock once.
func (a *acquisition) attempt(ctx context.Context, try bool) (lock heldLock, err error) {
	queued, stop := a.announceWait(ctx)
	defer stop()
	switch {
	case a.conn == nil:
		lock, err = a.client.Acquire(ctx, a.name, a.acquire, a.withKey(queued)...)
	case a.conn.Fenced != nil && try:
		lock, err = a.conn.Fenced.TryAcquire(ctx, a.name, a.withKey()...)
	case a.conn.Fenced != nil:
		lock, err = a.conn.Fenced.Acquire(ctx, a.name, a.withKey(queued)...)
	case try:
		lock, err = a.conn.Efficiency.TryAcquire(ctx, a.name)
	default:
		lock, err = a.conn.Efficiency.Acquire(ctx, a.name, queued)
	}
	if err != nil {
		return nil, err // no nil pointer in the interface
	}
	return lock, nil
}

// requeuePause spaces the tries of a run whose sessions are lost one after
// another.
const requeuePause = 100 * time.Millisecond

// get acquires the lock. If the waiting session or an unused grant is lost, it queues
// again until --wait expires.
func (a *acquisition) get(ctx context.Context) (heldLock, error) {
	if err := a.checkNested(ctx, a.acquire.OnceFor, a.acquire.Shared, a.acquire.Try || a.wait > 0); err != nil {
		return nil, err
	}
	wait, cancel := ctx, context.CancelFunc(func() {})
	if a.wait > 0 {
		wait, cancel = context.WithTimeout(ctx, a.wait-a.spent)
	}
	defer cancel()
	a.checkSchedule(ctx)
	for {
		a.last.take()
		if a.client != nil {
			a.opened = a.client.Locker().Stats().Sessions
		}
		lock, err := a.attempt(wait, a.acquire.Try)
		switch {
		case err == nil:
			return lock, nil
		case ctx.Err() != nil:
			return nil, err // a signal
		case a.awaits(cluster.RunOf(err)) && sleep.For(wait, outcomePause):
		case a.conn != nil && wait.Err() != nil:
			return a.finalAttempt(ctx)
		case errors.Is(err, holdfast.ErrSessionLost):
			a.note("%s; retrying in a new session, at the end of the queue", exit.Message(err))
		case errors.Is(err, holdfast.ErrLost):
			a.note("%s; nothing was started, so retrying at the end of the queue", exit.Message(err))
		case errors.Is(err, holdfast.ErrUnavailable) && a.wait > 0 && wait.Err() == nil:
			a.reportOutage(a.refused(wait, err))
		default:
			return nil, a.refused(wait, err)
		}
		sleep.For(wait, requeuePause)
	}
}

// outcomePause spaces the requests for a running key on a server that cannot wait for its outcome.
const outcomePause = 2 * time.Second

// awaits reports whether a refusal names a run whose outcome this one should wait for.
func (a *acquisition) awaits(run *cluster.Run) bool {
	return a.schedule != nil && !a.acquire.Try && run != nil && run.Outcome == cluster.RunRunning
}

// refused adds the exit code to a final error.
func (a *acquisition) refused(wait context.Context, err error) error {
	switch run := cluster.RunOf(err); {
	case run != nil:
		return a.keyUsed(run)
	case errors.Is(err, holdfast.ErrClosed):
		return a.lockBusy(a.closed(err))
	case errors.Is(err, holdfast.ErrInvalid), errors.Is(err, holdfast.ErrUnsupported):
		return exit.WithCode(exit.Usage, exit.Explain(err))
	case wait.Err() != nil && a.client != nil:
		return a.timedOut(err)
	case errors.Is(err, holdfast.ErrUnavailable) && a.conn != nil:
		return remote.EngineError(a.system, err)
	case errors.Is(err, holdfast.ErrUnavailable):
		return remote.Unreachable(a.servers, err)
	case errors.Is(err, holdfast.ErrBusy):
		return a.lockBusy(exit.Explain(err))
	case errors.Is(err, holdfast.ErrHeldByYou), errors.Is(err, holdfast.ErrLimit), errors.Is(err, holdfast.ErrOverloaded):
		return exit.WithCode(exit.Conflict, exit.Explain(err)) // not a skip: perhaps nobody runs the job
	}
	return exit.Explain(err)
}

// finalAttempt ends an expired wait on another engine. Those name the holder only in
// reply to an attempt, which may also succeed.
func (a *acquisition) finalAttempt(ctx context.Context) (heldLock, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*holdfast.DefaultOpenTimeout)
	defer cancel()
	for {
		lock, err := a.attempt(ctx, true)
		switch {
		case err == nil:
			return lock, nil
		case errors.Is(err, holdfast.ErrHeldByYou): // what waited is not cancelled yet
			sleep.For(ctx, requeuePause)
		case errors.Is(err, holdfast.ErrBusy):
			return nil, a.lockBusy(fmt.Errorf("lock %q was not granted %s: %s", a.name, a.waitLimit(), describeHolder(err)))
		default:
			return nil, a.refused(ctx, err)
		}
	}
}

// describeHolder describes the holder named in another engine's error.
func describeHolder(err error) string {
	e, ok := errors.AsType[*driver.Error](err)
	switch {
	case !ok:
		return exit.Message(err)
	case e.Holder == nil:
		return e.Error()
	}
	return fmt.Sprintf("it is held by %s for %v (grant %d), %d waiting",
		output.HolderText(e.Holder.Label, e.Holder.Host, "session "+e.Holder.Session), e.Holder.Held.Round(time.Millisecond), e.Holder.GrantNumber, e.Waiters)
}

// timedOut explains why --wait expired with the error cause.
func (a *acquisition) timedOut(cause error) error {
	timeout := fmt.Sprintf("lock %q was not granted %s", a.name, a.waitLimit())
	refusal := a.last.take()
	if e, ok := errors.AsType[*driver.Error](cause); ok && errors.Is(cause, holdfast.ErrOverloaded) {
		refusal = e
	} else if a.client.Locker().Stats().Sessions != a.opened {
		refusal = nil // a session has opened since
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	l, err := a.client.Get(ctx, a.name, cluster.GetOptions{})
	held := err == nil && len(l.Holders) > 0
	// Without evidence of another holder, every host could skip the job.
	code := exit.Conflict
	if held || errors.Is(cause, holdfast.ErrBusy) {
		code = a.notRunCode()
	}
	switch {
	case refusal != nil:
		return exit.WithCode(code, fmt.Errorf("%s: %w; try again later", timeout, refusal))
	case driver.KindOf(err) == driver.Unavailable && a.outage != nil:
		return a.outage // it says more than the lookup's error
	case driver.KindOf(err) == driver.Unavailable:
		return remote.Unreachable(a.servers, fmt.Errorf("%s; looking up its holder failed: %w", timeout, err))
	case err != nil && !remote.IsNotFound(err):
		return exit.WithCode(code, fmt.Errorf("%s; looking up its holder failed: %w", timeout, err))
	case !held:
		return exit.WithCode(code, fmt.Errorf("%s; it is free now, so try a longer --wait", timeout))
	}
	return a.lockBusy(fmt.Errorf("%s: %s; see: %s", timeout, heldBy(l), a.lockCommand("get")))
}

// closed explains why the lock is closed and when it opens.
func (a *acquisition) closed(err error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	why := "an earlier run used --once-per, and the period set by that run has not ended"
	if l, err := a.client.Get(ctx, a.name, cluster.GetOptions{QueueLimit: 1}); err == nil && l.Closed && l.ClosedCause != "once-per" {
		why = "its last holder did not release it (" + l.ClosedCause + ")"
	}
	if e, ok := errors.AsType[*holdfast.Error](err); ok && e.OpensIn > 0 {
		why += fmt.Sprintf("; it opens in %v, at %s", formatWait(e.OpensIn), time.Now().Add(e.OpensIn).Format(time.DateTime))
	}
	return fmt.Errorf("lock %q is closed: %s; %s", a.name, why, a.reopenAdvice())
}

// formatWait rounds a wait to the precision that a reader needs.
func formatWait(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day:
		return fmt.Sprintf("about %d days", d.Round(day)/day)
	case d >= time.Minute:
		return d.Round(time.Second).String()
	}
	return d.Round(time.Millisecond).String()
}

// lastRefusal is a log handler that remembers why the service last refused a session.
// The locker retries internally and does not return that error.
type lastRefusal struct {
	mu  sync.Mutex
	err error
}

// Enabled implements slog.Handler, as the other methods do.
func (r *lastRefusal) Enabled(context.Context, slog.Level) bool { return true }

// Handle looks for an error that says that the service takes no new work.
func (r *lastRefusal) Handle(_ context.Context, record slog.Record) error {
	for a := range record.Attrs {
		err, ok := a.Value.Any().(error)
		if ok && (driver.KindOf(err) == driver.Overloaded || driver.KindOf(err) == driver.Limit) {
			r.mu.Lock()
			r.err = err
			r.mu.Unlock()
		}
	}
	return nil
}

// take returns the last refusal, and forgets it.
func (r *lastRefusal) take() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.err
	r.err = nil
	return err
}

// WithAttrs and WithGroup change nothing: only errors are looked for.
func (r *lastRefusal) WithAttrs([]slog.Attr) slog.Handler { return r }

// WithGroup is like WithAttrs.
func (r *lastRefusal) WithGroup(string) slog.Handler { return r }
