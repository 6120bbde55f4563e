package acquisition

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/engine/cluster"
	"holdfast/internal/driver"
)

// minTryTimeout bounds the wait of --no-wait for an answer, unless two of its TTLs are longer.
const minTryTimeout = 2 * holdfast.DefaultTTL

// step asks for the lock, unless a look at the key shows that there is no need to.
func (a *Acquisition) step(ctx context.Context) (holder.Lock, verdict) {
	if timeout := a.expired; timeout != nil {
		a.expired = nil
		lock, err := a.Conn.TryLast(ctx, a.request(make(chan struct{}, 1)), timeout)
		return a.judge(ctx, lock, facts{err: err, isLastTry: true})
	}
	if a.Conn == nil {
		a.takeTurn(ctx)
	}
	if a.watchesKey() {
		if v := decide(a.terms(), &a.Wait, a.observe(ctx)); v.action != askForLock {
			return nil, v
		}
	}
	if a.Conn == nil {
		retry, err := a.Connect(ctx, backend.Settings{})
		if retry && a.Host.Now().Before(a.Wait.OutageEnd()) {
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

func (a *Acquisition) request(queued chan<- struct{}) backend.Request {
	r := backend.Request{Name: a.Name, AcquireOptions: a.Acquire, Run: a.keyRequest(), Queued: queued}
	r.OnOtherLimit = a.reportOtherLimit
	switch {
	case a.Wait.IsBounded():
		r.Wait = max(a.Wait.Until.Sub(a.Host.Now()), time.Nanosecond) // 0 would be no limit
	case a.Acquire.Try && a.Schedule == nil:
		// A stall can end the first session, so this leaves time for an answer in a second one.
		// The locker ends a scheduled job's try.
		r.Wait = max(minTryTimeout, 2*a.Options.TTL)
	}
	return r
}

// attempt asks for the lock once. left is true if it withdrew, because its key runs elsewhere.
func (a *Acquisition) attempt(ctx context.Context) (_ holder.Lock, left bool, _ error) {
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
	lock, err := a.Conn.Acquire(ctx, a.request(queued))
	cancel()
	whileQueued.Wait()
	a.wasQueued = a.wasQueued || len(queued) > 0
	return lock, left, err
}

// judge returns the lock, or else looks up what the error leaves open, and decides.
func (a *Acquisition) judge(ctx context.Context, lock holder.Lock, f facts) (holder.Lock, verdict) {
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
	if (busy || closed) && a.Acquire.OnceFor != "" {
		f.own, _ = a.look(ctx) // without it, the key is not known to have run
	}
	return nil, decide(a.terms(), &a.Wait, a.complete(f))
}

// complete adds what the start remembers to the facts.
func (a *Acquisition) complete(f facts) facts {
	f.outage, f.noRoom, f.unarmed = a.outage, a.noRoom, a.Unarmed
	f.now, f.jitter = a.Host.Now(), rand.Float64()
	return f
}

func (a *Acquisition) terms() terms {
	return terms{
		lock: a.Name, key: a.Acquire.OnceFor, scheduled: a.Schedule != nil,
		try: a.Acquire.Try, conflictCode: a.ConflictCode,
		retryFailed: a.Acquire.RetryFailed, late: a.Schedule != nil && a.Schedule.Late,
		host: a.Host.Name, atTerminal: a.Host.AtTerminal, began: a.Began, uptime: a.Host.Uptime,
		limit: a.waitLimit(), advice: a.advice(), unreachable: a.Service.Unreachable,
	}
}

func (a *Acquisition) closedBy(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, backend.LookupTimeout)
	defer cancel()
	if l, err := a.Conn.Inspect(ctx, a.Name); err == nil && l.Closed {
		return l.ClosedCause
	}
	return ""
}

// keyRequest returns the request for the run's key, or nil if it has none.
func (a *Acquisition) keyRequest() *driver.RunRequest {
	if a.Acquire.OnceFor == "" {
		return nil
	}
	request := &driver.RunRequest{
		Key: a.Acquire.OnceFor, RetryFailed: a.Acquire.RetryFailed, Remember: a.Acquire.Remember,
		AwaitOutcome: true,
		TakeOver:     func(s driver.RunSession) { a.Record = s },
	}
	if a.Schedule != nil {
		request.Schedule = a.Schedule.Schedule()
	}
	return request
}
