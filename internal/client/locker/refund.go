package locker

import (
	"context"
	"time"

	"holdfast/internal/base/sleep"
	"holdfast/internal/client/waiting"
	"holdfast/internal/driver"
)

// A refundResult says what has become of the key or the once-per period of an unused grant.
type refundResult uint8

const (
	notRefunded  refundResult = iota // no refund was asked for
	refunded                         // also if the grant has neither a key nor a period
	cannotRefund                     // the service or the engine has no refunds
	refundFailed                     // the outcome is unknown, so the grant must not be used
)

// refund leaves the key or the period of a grant unused. Only the goroutine of the acquire calls it.
func (h *Handle) refund(ctx context.Context) refundResult {
	if h.refunded == notRefunded {
		h.refunded = h.requestRefund(ctx)
	}
	return h.refunded
}

// refund is [Handle.refund] before another attempt. It outlasts an outage that the lease survives,
// because a period that stays used would end the call. ctx ends with the grant.
func (a *armer) refund(ctx context.Context, h *Handle) refundResult {
	giveUp := a.rule.RefundDeadline(time.Now(), a.c.cfg.TTL)
	for h.refund(ctx) == refundFailed && time.Now().Before(giveUp) && sleep.For(ctx, waiting.Pause) {
		h.refunded = notRefunded
	}
	return h.refunded
}

func (h *Handle) requestRefund(ctx context.Context) refundResult {
	if h.key == "" && h.period == nil {
		return refunded
	}
	call, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.s.c.releaseTimeout())
	defer cancel()
	var err error
	switch periods, ok := h.s.ds.(driver.PeriodRefunder); {
	case h.run != nil:
		err = h.run.session.RefundRun(call, h.run.token)
	case ok && h.key == "":
		err = periods.RefundPeriod(call, *h.period)
	default:
		return cannotRefund
	}
	if err == nil {
		return refunded
	}
	h.s.c.cfg.Logger.Warn("failed to refund the key or period of an unused grant", "lock", h.lock, "error", err)
	if waiting.MayHaveRefunded(err) {
		return refundFailed
	}
	return cannotRefund
}

// releaseUnused releases a grant that its caller never received. No work was done, so the
// release must not report a success, and a key or period is refunded first. An unconfirmed
// release continues in the background.
func (h *Handle) releaseUnused(ctx context.Context) {
	h.refund(ctx)
	h.hasOutcome = false
	_ = h.Release(ctx, true)
}
