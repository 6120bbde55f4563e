package holdfast

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"

	"holdfast/internal/client/locker"
	"holdfast/internal/driver"
)

// A FencedLocker grants locks with fencing tokens, in queue order. It is safe for
// concurrent use.
//
// All grants of a locker share one session, which is opened on first use and replaced
// if it is lost. Locks are not reentrant: a second Acquire of a lock that this locker
// holds waits like any other request.
type FencedLocker struct {
	c *locker.Client
}

// An EfficiencyLocker grants locks without tokens. Use it when duplicate work is
// wasteful but does not affect correctness. It is safe for concurrent use.
type EfficiencyLocker struct {
	c *locker.Client
}

// NewFencedLocker returns a locker for an engine that issues fencing tokens, such
// as the result of Engine in package cluster. The locker owns d and closes it in Close.
// A nil o selects the defaults.
// Invalid options yield an error that wraps [ErrInvalid] and names the violated
// constraint. No request is sent until the first acquire.
func NewFencedLocker(d driver.Fenced, o *Options) (*FencedLocker, error) {
	c, err := newClient(d, o)
	if err != nil {
		return nil, err
	}
	return &FencedLocker{c: c}, nil
}

// NewEfficiencyLocker is like [NewFencedLocker] but returns an [EfficiencyLocker] and
// accepts any engine.
func NewEfficiencyLocker(d driver.Driver, o *Options) (*EfficiencyLocker, error) {
	c, err := newClient(d, o)
	if err != nil {
		return nil, err
	}
	return &EfficiencyLocker{c: c}, nil
}

// Efficiency returns the same locks without tokens, for code that should not
// depend on fencing. Both lockers share one session; closing one closes both.
func (l *FencedLocker) Efficiency() *EfficiencyLocker {
	return &EfficiencyLocker{c: l.c}
}

// Acquire waits in the lock's queue until the lock is granted or ctx is done. It arms
// any gates passed with [Arm] before returning the grant.
//
// On error, no lock remains held. A request interrupted by ctx is cancelled at the
// service, in the background if the service is slow to respond. The returned grant
// outlives ctx; end it with [Grant.Release]. A deferred Release cannot tell whether the work
// has succeeded, so Acquire refuses the options of a job. Use Run or RunOnceFor for those.
//
// Possible errors are [ErrUnavailable], [ErrOverloaded], [ErrClosed], [ErrLimit],
// [ErrSessionLost] (the session ended while the request was queued), [ErrSuperseded],
// [*ArmError], [ErrLockerClosed], [ErrInvalid] and the cause of ctx. An error at the
// deadline of ctx matches both context.DeadlineExceeded and the reason for the wait:
// [ErrBusy], or [ErrUnavailable] or [ErrOverloaded] with the engine's last failure.
// The locker's own timeouts do not match context.DeadlineExceeded.
func (l *FencedLocker) Acquire(ctx context.Context, name string, opts ...AcquireOption) (*Grant, error) {
	return l.acquire(ctx, locker.Request{Lock: name}, opts)
}

// TryAcquire is like Acquire but does not queue. If the lock is held, it returns
// [ErrBusy], or [ErrHeldByYou] if this locker is the holder, so goroutines that share a
// locker must test for both. If the engine keeps failing, it returns [ErrUnavailable]
// with the last failure after about one TTL.
func (l *FencedLocker) TryAcquire(ctx context.Context, name string, opts ...AcquireOption) (*Grant, error) {
	return l.acquire(ctx, locker.Request{Lock: name, Try: true}, opts)
}

// Run acquires the lock, calls fn, and releases the lock once fn returns or panics,
// never earlier. The release reports success if and only if fn returned nil.
//
// The context passed to fn has the values and the deadline of ctx. If ctx ends first, it ends
// with the same error. Its cause then matches that error, and also the cause of ctx unless that
// wraps the error itself. If the grant ends first, the context is cancelled with the cause [*Lost]
// or [ErrReleased]. Each call to its Err or Done rechecks the lease against the clock.
//
// Run returns the error from Acquire or fn, joined with any loss of the grant before
// fn returned or failure to release it.
func (l *FencedLocker) Run(ctx context.Context, name string, fn func(ctx context.Context, g *Grant) error, opts ...AcquireOption) error {
	g, err := l.acquire(ctx, locker.Request{Lock: name, Promises: promisesOfRun}, opts)
	if err != nil {
		return err
	}
	return g.h.Run(ctx, &g.ctx, func(ctx context.Context) error { return fn(ctx, g) })
}

// Close cancels the queued requests, and the grants' contexts with [CauseClosed]. It ends
// the session and closes the engine once no work is left. Like
// [Grant.Release], it ignores cancellation of ctx, returns in bounded time and is
// idempotent.
//
// It first cancels the functions of Run, RunAll and RunOnceFor, and waits up to 10 s for them. Their
// calls fail with [ErrLost], and their runs do not succeed. A function that closes its own locker
// should pass its context, so that Close does not wait for it.
//
// A function keeps its locks until it returns or the process ends, also after Close has returned.
// A grant from an acquire keeps its lock until it is released, and Close does not wait for that. Close
// frees it only if it has [UntilClose] or was garbage collected, and logs the names of the locks that
// stay held. Renewing them needs any client or pool that you gave the engine, so close that only after
// their release, or as the process exits.
//
// Close also waits for a job that is delivering its outcome. A job that is just starting is not
// called, and leaves its key unused.
func (l *FencedLocker) Close(ctx context.Context) error {
	return l.c.Close(ctx)
}

// Stats returns the locker's counters.
func (l *FencedLocker) Stats() Stats { return Stats(l.c.Stats()) }

// Logger returns Options.Logger, which may be nil. Packages that build on a locker, such as
// elect, use it if they have no logger of their own.
func (l *FencedLocker) Logger() *slog.Logger { return l.c.Logger() }

// Acquire waits until the lock is granted; see [FencedLocker.Acquire].
func (l *EfficiencyLocker) Acquire(ctx context.Context, name string, opts ...HoldOption) (*Hold, error) {
	return l.acquire(ctx, locker.Request{Lock: name}, opts)
}

// TryAcquire is Acquire without the wait; see [FencedLocker.TryAcquire].
func (l *EfficiencyLocker) TryAcquire(ctx context.Context, name string, opts ...HoldOption) (*Hold, error) {
	return l.acquire(ctx, locker.Request{Lock: name, Try: true}, opts)
}

// Run calls fn while holding the lock; see [FencedLocker.Run].
func (l *EfficiencyLocker) Run(ctx context.Context, name string, fn func(ctx context.Context, h *Hold) error, opts ...HoldOption) error {
	h, err := l.acquire(ctx, locker.Request{Lock: name, Promises: promisesOfRun}, opts)
	if err != nil {
		return err
	}
	return h.h.Run(ctx, &h.ctx, func(ctx context.Context) error { return fn(ctx, h) })
}

// Close ends the session and closes the engine; see [FencedLocker.Close].
func (l *EfficiencyLocker) Close(ctx context.Context) error {
	return l.c.Close(ctx)
}

// Stats returns the locker's counters.
func (l *EfficiencyLocker) Stats() Stats { return Stats(l.c.Stats()) }

// Logger returns Options.Logger, which may be nil; see [FencedLocker.Logger].
func (l *EfficiencyLocker) Logger() *slog.Logger { return l.c.Logger() }

// Stats holds a locker's cumulative counters.
type Stats struct {
	Sessions          uint64 // sessions opened
	Keepalives        uint64 // keepalives sent
	KeepaliveFailures uint64 // keepalives that did not renew the lease
	Losses            uint64 // grants lost
}

func newClient(d driver.Driver, options *Options) (*locker.Client, error) {
	o, err := options.complete()
	if err == nil && d == nil {
		err = fmt.Errorf("%w: no driver given", ErrInvalid)
	}
	if err != nil {
		return nil, locker.Wrap("new locker", "", nil, err)
	}
	cfg := locker.Config{
		Settings: o.timing(), OpenTimeout: o.OpenTimeout, Label: o.Label, Host: o.Host,
		Clock: o.Clock, Logger: o.Logger,
		HasGivenTTL: options != nil && options.TTL != 0,
	}
	if cfg.Host == "" {
		if host, err := os.Hostname(); err == nil {
			cfg.Host = strings.ToValidUTF8(host[:min(len(host), MaxLabel)], "")
		}
	}
	if o.OnPulse != nil {
		cfg.OnKeepalive = func(info locker.KeepaliveInfo) { o.OnPulse(PulseInfo(info)) }
	}
	return locker.New(d, cfg), nil
}

func (l *FencedLocker) acquire(ctx context.Context, req locker.Request, opts []AcquireOption) (*Grant, error) {
	req.Fenced = true
	h, err := acquire(ctx, l.c, req, opts)
	if err != nil {
		return nil, err
	}
	g := &Grant{h: h}
	h.Bind(&g.ctx)
	return g, nil
}

func (l *EfficiencyLocker) acquire(ctx context.Context, req locker.Request, opts []HoldOption) (*Hold, error) {
	h, err := acquire(ctx, l.c, req, opts)
	if err != nil {
		return nil, err
	}
	hold := &Hold{h: h}
	h.Bind(&hold.ctx)
	return hold, nil
}

// promisesOfRun are kept by the calls that take a function.
const promisesOfRun = locker.ReportsOutcome | locker.StopsWork

// errJobWithoutFunction refuses a job whose release could only guess how the work has ended.
var errJobWithoutFunction = fmt.Errorf("%w: a job (OnceFor or RetryFailed) needs a call that learns whether its work succeeds: "+
	"pass the work to RunOnceFor or Run, or to Task in package gocronlock", ErrInvalid)

func acquire[O AcquireOption](ctx context.Context, c *locker.Client, req locker.Request, opts []O) (*locker.Handle, error) {
	req, err := applyOptions(req, opts)
	if err == nil && req.Terms.RecordsOutcome() && req.Promises&locker.ReportsOutcome == 0 {
		return nil, locker.Wrap(req.Op(), req.Lock, ErrInvalid, errJobWithoutFunction)
	}
	if err != nil {
		return nil, wrapOptionsError(req.Op(), req.Lock, err)
	}
	h, err := c.Acquire(ctx, req)
	return h, matchingBusy(req, err)
}

// matchingBusy makes an error match ErrBusy if another goroutine of this locker may hold the lock,
// as WaitAtMost promises. RunOnceFor refuses a call inside its own work with the operation "run".
func matchingBusy(req locker.Request, err error) error {
	if e, ok := errors.AsType[*Error](err); ok && e.Kind == ErrHeldByYou && e.Op != "run" && req.HasLimitedWait() {
		e.Err = locker.AlsoMatching(e.Err, ErrBusy)
	}
	return err
}
