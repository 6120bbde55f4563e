package service

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"holdfast/internal/base/sleep"
	"holdfast/internal/driver"
	"holdfast/internal/state/core"
	"holdfast/internal/state/nodeloop"
	"holdfast/internal/state/policy"
)

// refusalDelay slows down a client that retries a refused request at once.
const refusalDelay = 100 * time.Millisecond

// slowRate is the rate per second of requests that are slowed down instead of refused.
const slowRate = 1000

var (
	errRate       = refuseForQuota(driver.Overloaded, policy.RequestRate, "send fewer requests")
	errWatchQuota = refuseForQuota(driver.Limit, policy.Watches, "close a watch")
)

// usage is what an identity uses of this member. Package core counts what is replicated.
type usage struct {
	created          time.Time
	requests, exempt atomic.Int64 // paid for until this many nanoseconds after created
	watches, waits   atomic.Int64
	slow             chan struct{} // see slowDown
	refusals         [reasonDenied + 1]refusalCount
}

func (s *Service) usageOf(id policy.ID) *usage {
	u, ok := s.usage.Load(id)
	if !ok {
		u, _ = s.usage.LoadOrStore(id, &usage{created: time.Now(), slow: make(chan struct{}, 1)})
	}
	return u.(*usage)
}

// takeRequest counts a request if the identity's rate allows it. The burst is one
// second's worth.
func (a *access) takeRequest() bool {
	rate := a.Identity.Quotas[policy.RequestRate]
	return rate == 0 || a.usage.take(&a.usage.requests, rate, rate)
}

// takeExempt counts a release, confirmation, delete or retry. These are never refused, but each
// takes a log entry, so beyond a generous rate they must wait in [access.slowDown].
func (a *access) takeExempt() bool {
	const perJob = 2 // its one counted request is followed by a confirmation and a release
	rate := perJob * min(a.Identity.Quotas[policy.RequestRate], math.MaxInt64/perJob)
	return rate == 0 && a.Identity != policy.Nobody || a.usage.take(&a.usage.exempt, max(rate, slowRate), max(rate, core.MaxPerSession))
}

func (u *usage) take(paidUntil *atomic.Int64, rate, burst int64) bool {
	for cost := int64(time.Second) / rate; ; {
		old, now := paidUntil.Load(), int64(time.Since(u.created))
		next := max(old, now) + cost
		if cost > 0 && next-now > burst*cost {
			return false
		}
		if paidUntil.CompareAndSwap(old, next) {
			return true
		}
	}
}

// slowDown lets an identity's requests pass one at a time, at slowRate.
func (a *access) slowDown(ctx context.Context) error {
	select {
	case a.usage.slow <- struct{}{}:
		time.AfterFunc(time.Second/slowRate, func() { <-a.usage.slow })
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// pace is meter for a request that no quota refuses.
func (c *Call) pace(ctx context.Context) error {
	if a := c.access(); !a.takeExempt() {
		return a.slowDown(ctx)
	}
	return nil
}

// submitExempt is [Call.pace] for a frame. It does not hold up the stream's keepalives.
func (st *Stream) submitExempt(cmd core.Command, sink func(nodeloop.Answer)) {
	a := st.call.access()
	if a.takeExempt() {
		st.submit(cmd, sink)
		return
	}
	go func() {
		if err := a.slowDown(st.ctx); err != nil {
			sink(nodeloop.Answer{Err: unknownEffect(err)})
		} else {
			st.call.s.node.Submit(cmd, sink)
		}
	}()
}

// meter counts the call against the request rate, once however often it is called.
func (c *Call) meter(ctx context.Context) error {
	if c.metered = c.metered || c.access().takeRequest(); !c.metered {
		sleep.For(ctx, refusalDelay)
		return errRate
	}
	return nil
}

// takeWatch counts a watch until release is called. A call that waits for an etcd lock
// is bounded by the locks quota instead.
func (c *Call) takeWatch() (release func(), err error) {
	a := c.access()
	if a.usage == nil {
		return func() {}, nil
	}
	quota, used, refusal := policy.Watches, &a.usage.watches, error(errWatchQuota)
	if c.queueing {
		quota, used, refusal = policy.Locks, &a.usage.waits, core.ErrLockQuota
	}
	if a.Identity.Exceeds(quota, used.Add(1)) {
		used.Add(-1)
		return nil, refusal
	}
	return func() { used.Add(-1) }, nil
}

// refusedFrame is a request of a stream that fails unless it turns out to be a retry.
type refusedFrame struct {
	nodeloop.Request
	err error
}

// admit is [Call.admitRequest] for a frame. The refusals of a message share one lookup.
func (st *Stream) admit(a *access, lacks string, cmd core.Command, sink func(nodeloop.Answer)) {
	err := st.call.deny(a, lacks)
	if err == nil && !a.takeRequest() {
		err = errRate
	}
	if err == nil {
		st.submit(cmd, sink)
	} else {
		st.refused = append(st.refused, refusedFrame{nodeloop.Request{Command: cmd, OnAnswer: sink}, err})
	}
}

// flushRefused submits the retries, and answers the other frames later.
func (st *Stream) flushRefused() {
	frames := st.refused
	st.refused = nil
	err := st.call.s.node.ViewUrgent(st.ctx, true, true, func(r nodeloop.Reading) {
		for i, f := range frames {
			if nodeloop.IsRetry(r.State, f.Command) {
				frames[i].err = nil
			}
		}
	})
	for _, f := range frames {
		if f.err == nil {
			st.submitExempt(f.Command, f.OnAnswer)
		}
	}
	time.AfterFunc(refusalDelay, func() {
		for _, f := range frames {
			if err != nil {
				f.err = unknownEffect(err)
			}
			if f.err != nil {
				f.OnAnswer(nodeloop.Answer{Err: f.err})
			}
		}
	})
}
