package locker

import (
	"context"
	"errors"

	"holdfast/internal/driver"
)

// While a deployment changes a lock's limit, old and new programs use the lock together. A call with
// a finite wait therefore queues until the holders with the other limit have left. An endless wait
// would hide a limit that is simply wrong, so it is refused.

// FixedLimit is for a caller to whom another limit is an error, however long it may wait.
func FixedLimit() HoldOption {
	return HoldOptionFunc(func(o *Options) { o.hasFixedLimit = true })
}

// OnOtherLimit calls report, instead of logging, when the call begins to wait for holders that have
// another limit.
func OnOtherLimit(report func(limitInUse uint32)) HoldOption {
	return HoldOptionFunc(func(o *Options) { o.onOtherLimit = report })
}

// AwaitableLimit returns the limit in use for which a request with its own limit was refused, if a
// request may wait for that to end. Otherwise it returns 0.
func AwaitableLimit(own uint32, err error) uint32 {
	refusal, ok := errors.AsType[*driver.Error](err)
	if !ok || own <= 1 || refusal.LimitInUse <= 1 {
		return 0
	}
	return refusal.LimitInUse
}

// mayAwaitLimit reports whether the request may queue in spite of a refusal for its limit.
func (r *Request) mayAwaitLimit(ctx context.Context, refusal error) bool {
	if r.Try || r.Candidate || r.hasFixedLimit {
		return false
	}
	_, isFinite := ctx.Deadline() // a limited wait is a deadline too
	return isFinite && AwaitableLimit(r.Terms.Limit, refusal) != 0
}

// awaitLimit makes the request queue behind the limit that its refusal names. It logs without any
// set-up, because the lock serves fewer callers until the deployment is complete.
func (c *Client) awaitLimit(req *Request, refusal error) {
	req.awaitedLimit = AwaitableLimit(req.Terms.Limit, refusal)
	if req.onOtherLimit != nil {
		req.onOtherLimit(req.awaitedLimit)
		return
	}
	c.loudLogger().Warn("the lock is in use with another limit; waiting until its holders have left",
		"lock", req.Lock, "limit", req.Terms.Limit, "limit_in_use", req.awaitedLimit)
}
