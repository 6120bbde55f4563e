package service

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/state/core"
	"holdfast/internal/state/policy"
)

const (
	// refusalLogEvery is the time between log records for one identity and reason.
	refusalLogEvery = time.Minute
	// All identities together get a burst of records, and then one per second.
	refusalLogBurst, refusalLogsPerSecond = 100, 1
)

// refusalReason is the [policy.Quota] that refused a request, or reasonDenied.
type refusalReason policy.Quota

const reasonDenied = refusalReason(policy.QuotaCount)

// String returns the reason's name in metrics and logs.
func (r refusalReason) String() string {
	if r == reasonDenied {
		return "denied"
	}
	return policy.Quota(r).String()
}

func refuseForQuota(kind driver.Kind, q policy.Quota, advice string) *driver.Error {
	e := Refuse(kind, "the identity's %s quota is exceeded: %s; see 'holdfast auth whoami'", q, advice)
	e.Quota = q.String()
	return e
}

// keyRefusals are the errors of keyspace commands that the policy causes.
var keyRefusals = map[error]refusalReason{
	core.ErrSessionQuota: refusalReason(policy.Sessions), core.ErrLockQuota: refusalReason(policy.Locks),
	core.ErrByteQuota: refusalReason(policy.StoredBytes), core.ErrTTLQuota: refusalReason(policy.MaxTTL), core.ErrDenied: reasonDenied,
}

func reasonOf(err error) (refusalReason, bool) {
	if e, ok := errors.AsType[*driver.Error](err); ok {
		if e.Quota != "" {
			q, unknown := policy.ParseQuota(e.Quota)
			return refusalReason(q), unknown == nil
		}
		return reasonDenied, e.Kind == driver.Denied && e.Outcome == driver.No && !errors.Is(err, errUnattached)
	}
	for target, reason := range keyRefusals {
		if errors.Is(err, target) {
			return reason, true
		}
	}
	return 0, false
}

// refusalCount counts the refusals of one identity for one reason.
type refusalCount struct {
	total atomic.Uint64

	// Guarded by refusalLog.mu.
	logged   uint64 // total as of the last record
	loggedAt time.Time
}

// refusalLog limits the rate of log records about refusals. The zero value is ready.
type refusalLog struct {
	mu  sync.Mutex
	all bucket
}

// count counts a refusal. If a record is due, it returns the number of refusals since
// the previous one, and otherwise 0.
func (l *refusalLog) count(c *refusalCount, now time.Time) (n uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	total, used := c.total.Add(1), l.all.leak(now, refusalLogsPerSecond)+1
	if now.Sub(c.loggedAt) >= refusalLogEvery && used <= refusalLogBurst {
		n, c.logged, c.loggedAt, l.all = total-c.logged, total, now, bucket{used, now}
	}
	return n
}

// ObserveRefusal counts and logs an error if the access policy caused it. Adapters call
// it for every failed call, and for every failed request within a stream. It does not
// block, and may run on any goroutine.
func (c *Call) ObserveRefusal(method string, err error) {
	if err == nil || c.answeredByLeader {
		return
	}
	reason, refused := reasonOf(err)
	if !refused {
		return
	}
	a := c.access()
	if a.usage == nil { // there is no policy
		return
	}
	c.s.metrics.policyRefusals.WithLabelValues(reason.String()).Inc()
	n := c.s.metrics.refusalLog.count(&a.usage.refusals[reason], time.Now())
	if n == 0 {
		return
	}
	c.s.log.Warn("the access policy refused a request", "identity", a.Identity.Name, "reason", reason.String(), "count", n,
		"call", method, "peer", c.caller.Addr, "error", err.Error())
}

// ObserveRefusal is [Call.ObserveRefusal] for a request of the stream.
func (st *Stream) ObserveRefusal(err error) { st.call.ObserveRefusal("Session", err) }
