package runcmd

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/engine/cluster"
)

// minTryTimeout bounds the wait of --no-wait for an answer, unless two of its TTLs are longer.
const minTryTimeout = 2 * holdfast.DefaultTTL

// step asks for the lock, unless a look at the key shows that there is no need to.
func (a *acquisition) step(ctx context.Context) (heldLock, verdict) {
	if timeout := a.expired; timeout != nil {
		a.expired = nil
		lock, err := a.conn.TryLast(ctx, a.request(make(chan struct{}, 1)), timeout)
		return a.judge(ctx, lock, facts{err: err, isLastTry: true})
	}
	if a.conn == nil {
		a.takeTurn(ctx)
	}
	if a.watchesKey() {
		if v := decide(a.terms(), &a.wait, a.observe(ctx)); v.action != askForLock {
			return nil, v
		}
	}
	if a.conn == nil {
		retry, err := a.connect(ctx, backend.Settings{})
		if retry && a.host.now().Before(a.wait.OutageEnd()) {
			return nil, verdict{action: awaitOutcome}
		} else if err != nil {
			return nil, verdict{action: fail, why: err}
		}
	}
	a.prepareClaim(ctx) // an outage may have kept it from looking
	lock, left, err := a.attempt(ctx)
	if left && err != nil {
		return nil, verdict{action: awaitOutcome}
	}
	return a.judge(ctx, lock, facts{err: err})
}

func (a *acquisition) request(queued chan<- struct{}) backend.Request {
	r := backend.Request{Name: a.name, AcquireOptions: a.acquire, Run: a.keyRequest(), Queued: queued}
	switch {
	case a.wait.IsBounded():
		r.Wait = max(a.wait.Until.Sub(a.host.now()), time.Nanosecond) // 0 would be no limit
	case a.acquire.Try && a.schedule == nil:
		// A stall can end the first session, so this leaves time for an answer in a second one.
		// The locker ends a scheduled job's try.
		r.Wait = max(minTryTimeout, 2*a.options.TTL)
	}
	return r
}

// attempt asks for the lock once. left is true if it withdrew, because its key runs elsewhere.
func (a *acquisition) attempt(ctx context.Context) (_ heldLock, left bool, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	queued := make(chan struct{}, 1)
	a.wasQueued = false
	var whileQueued sync.WaitGroup
	whileQueued.Go(func() {
		select {
		case <-ctx.Done():
		case <-queued:
			a.wasQueued = true
		}
		a.endTurn()
		whileQueued.Go(func() { a.announceWait(ctx) })
		if a.watchesKey() && a.awaitOtherStart(ctx) {
			left = true
			cancel()
		}
	})
	lock, err := a.conn.Acquire(ctx, a.request(queued))
	cancel()
	whileQueued.Wait()
	a.wasQueued = a.wasQueued || len(queued) > 0
	return lock, left, err
}

// judge returns the lock, or else looks up what the error leaves open, and decides.
func (a *acquisition) judge(ctx context.Context, lock heldLock, f facts) (heldLock, verdict) {
	if f.err == nil {
		return lock, verdict{}
	}
	closed := errors.Is(f.err, holdfast.ErrClosed) && cluster.RunOf(f.err) == nil
	if closed {
		f.closedBy = a.closedBy(ctx)
	}
	busy := errors.Is(f.err, holdfast.ErrBusy)
	if timeout, ok := errors.AsType[*backend.Timeout](f.err); ok {
		busy = timeout.Holder != ""
	}
	if (busy || closed) && a.acquire.OnceFor != "" {
		f.own, _ = a.look(ctx) // without it, the key is not known to have run
	}
	return nil, decide(a.terms(), &a.wait, a.complete(f))
}

// complete adds what the start remembers to the facts.
func (a *acquisition) complete(f facts) facts {
	f.outage, f.noRoom, f.unarmed = a.outage, a.noRoom, a.unarmed
	f.now, f.jitter = a.host.now(), rand.Float64()
	return f
}

func (a *acquisition) terms() terms {
	return terms{
		lock: a.name, key: a.acquire.OnceFor, scheduled: a.schedule != nil,
		try: a.acquire.Try, conflictCode: a.conflictCode,
		retryFailed: a.acquire.RetryFailed, late: a.schedule != nil && a.schedule.late,
		host: a.host.name, atTerminal: a.host.atTerminal, began: a.began, uptime: a.host.uptime,
		limit: a.waitLimit(), advice: a.advice(), unreachable: a.service.Unreachable,
	}
}

func (a *acquisition) closedBy(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, backend.LookupTimeout)
	defer cancel()
	if l, err := a.conn.Inspect(ctx, a.name); err == nil && l.Closed {
		return l.ClosedCause
	}
	return ""
}
