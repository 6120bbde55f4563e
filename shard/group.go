package shard

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/fence"
)

var (
	// ErrMoved is the cause of a function's context when another worker is to take over
	// its shard. The grant stays valid until the function returns.
	ErrMoved = errors.New("the shard moves to another worker")
	// ErrRunning means that this client is already running a worker of the group.
	ErrRunning = errors.New("this client already runs a worker of the group; give each worker its own client")

	errNotRunning = errors.New("the worker is not running")
	errJoining    = errors.New("the worker has not joined yet")
)

// maxStopTime is how long a cancelled function may keep running before Check reports
// it, unless the TTL is shorter.
const maxStopTime = 5 * time.Second

// running has a key for each Run in progress. Workers are told apart by their sessions,
// so two on one client would both follow the plan of a single member.
var running sync.Map

type runKey struct {
	client *cluster.Client
	name   string
}

// A Group is one worker's handle on a group of shards. It is safe for concurrent use,
// and runs no goroutines outside Run.
type Group struct {
	client *cluster.Client
	name   string
	count  int
	opts   Options

	latest atomic.Pointer[view] // nil before the first read

	mu       sync.Mutex
	problem  error             // nil while joined or on standby
	stopping map[int]time.Time // shards whose functions were cancelled, and when

	failures    uint64
	lastFailure error
}

// New returns a worker for the named group, which has count shards, from 1 to
// [MaxCount]. All workers of a group must use the same count. A nil o selects the
// defaults. No request is sent until [Group.Run]. Errors match [holdfast.ErrInvalid].
func New(client *cluster.Client, name string, count int, o *Options) (*Group, error) {
	g := &Group{client: client, name: name, count: count, problem: errNotRunning, stopping: map[int]time.Time{}}
	if client == nil {
		return nil, g.wrap(fmt.Errorf("%w: no client", holdfast.ErrInvalid))
	}
	if count < 1 || count > MaxCount {
		return nil, g.wrap(fmt.Errorf("%w: count is %d: want 1 to %d shards", holdfast.ErrInvalid, count, MaxCount))
	}
	// No shard has a longer name than the members lock.
	for _, lock := range []string{name, membersLock(name)} {
		if err := fence.ValidateLockName(lock); err != nil {
			return nil, g.wrap(fmt.Errorf("%w: %w", holdfast.ErrInvalid, err))
		}
	}
	var inherited *slog.Logger
	if locker := client.Locker(); locker != nil {
		inherited = locker.Logger()
	}
	var err error
	if g.opts, err = o.withDefaults(inherited); err != nil {
		return nil, g.wrap(err)
	}
	g.opts.Logger = g.opts.Logger.With("group", name)
	return g, nil
}

func (g *Group) wrap(err error) error { return fmt.Errorf("shard group %q: %w", g.name, err) }

// Run joins the group and calls work on its own goroutine for each shard that this
// worker receives. work should run until its context is cancelled, and then return
// promptly. The shard is released only after that. The cause is one of:
//
//   - [ErrMoved]: another worker is waiting for the shard. work can still write a final
//     checkpoint, using the grant's own context.
//   - [*holdfast.Lost]: the shard or the worker's membership was lost or revoked.
//   - The cause of ctx.
//
// The context's Err and Done recheck the lease against the clock. It has no deadline, because
// it outlasts ctx while the worker leaves the group.
//
// If work returns earlier, or the shard's gate cannot be armed, the shard is released
// for another worker to try; see Options.Rest. A worker that cannot reach its gates
// requests no shard until one of them answers. If work panics, Run stops and releases
// the other shards, and then continues the panic.
//
// Run retries through outages and rejoins after a lost session. It returns after all
// calls of work have, and always with an error: the cause of ctx,
// [holdfast.ErrLockerClosed], [ErrRunning], [holdfast.ErrLimit] if the group is running
// with another count, or the reason that the service rejects this worker's requests.
func (g *Group) Run(ctx context.Context, work func(ctx context.Context, index int, grant *holdfast.Grant) error) error {
	if work == nil {
		return g.wrap(fmt.Errorf("%w: no function to run", holdfast.ErrInvalid))
	}
	key := runKey{g.client, g.name}
	if _, found := running.LoadOrStore(key, nil); found {
		return g.wrap(ErrRunning)
	}
	defer running.Delete(key)

	g.setProblem(errJoining)
	w := newWorker(g, work)
	err := w.run(ctx)
	g.setProblem(fmt.Errorf("%w: %w", errNotRunning, err))
	if value := w.panicked.Load(); value != nil {
		panic(*value)
	}
	if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
		err = fmt.Errorf("%w: %w", ctx.Err(), err)
	}
	return g.wrap(err)
}

// An Owner describes the worker that holds a shard.
type Owner struct {
	// Token is the owner's fencing token, or zero if the shard has no known owner.
	Token fence.Token
	// Value is the owner's Options.Value.
	Value []byte
}

// Owners returns the owner of each shard, by index, as [Group.Run] last read them. The
// result may be out of date. Use it for routing, and rely on gates for mutual exclusion.
func (g *Group) Owners() []Owner {
	owners := make([]Owner, g.count)
	if v := g.latest.Load(); v != nil {
		for index, owner := range v.owners {
			owners[index] = Owner{Token: owner.Token, Value: bytes.Clone(owner.Value)}
		}
	}
	return owners
}

// Check returns nil while the worker is a member or a standby, and otherwise the cause.
// It also reports a function that keeps running after its context was cancelled. It
// sends no request, and suits a readiness probe.
func (g *Group) Check() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for index := range g.count {
		if waited, overdue := g.stopTime(index); overdue {
			return g.wrap(fmt.Errorf("the function of shard %d was cancelled %v ago and has not returned", index, waited.Round(time.Second)))
		}
	}
	if g.problem != nil {
		return g.wrap(g.problem)
	}
	return nil
}

// Failures returns how often a shard has failed on this worker, and the latest error, which a
// success does not reset. It counts functions that returned early, attempts at a gate that
// failed, and shards that were lost other than by a revocation.
func (g *Group) Failures() (count uint64, last error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.failures, g.lastFailure
}

func (g *Group) countFailure(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.failures++
	g.lastFailure = err
}

// stopTime returns how long ago a shard's function was cancelled, and whether it should
// have returned by now. g.mu is held.
func (g *Group) stopTime(index int) (waited time.Duration, overdue bool) {
	since, found := g.stopping[index]
	waited = time.Since(since)
	return waited, found && waited > min(g.client.TTL(), maxStopTime)
}

// hung reports whether a shard's function keeps running although it was cancelled.
func (g *Group) hung(index int) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, overdue := g.stopTime(index)
	return overdue
}

// setProblem sets the result of Check, and reports whether its text changed.
func (g *Group) setProblem(err error) (changed bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	changed = fmt.Sprint(err) != fmt.Sprint(g.problem)
	g.problem = err
	return changed
}

// trackStop records when ctx is cancelled, for Check. The caller calls returned when
// the shard's function has returned.
func (g *Group) trackStop(ctx context.Context, index int) (returned func()) {
	done := false
	stop := context.AfterFunc(ctx, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if !done {
			g.stopping[index] = time.Now()
		}
	})
	return func() {
		stop()
		g.mu.Lock()
		defer g.mu.Unlock()
		done = true
		delete(g.stopping, index)
	}
}
