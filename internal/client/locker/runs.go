package locker

import (
	"context"

	"holdfast/driver"
	"holdfast/fence"
)

// runExtension is the [driver.Extension] of an engine that remembers runs by their key.
type runExtension interface{ HasRunKey() bool }

// runSession is the [driver.Session] of such an engine.
type runSession interface {
	// CheckRunKeys fails unless the service honours keys.
	CheckRunKeys(ctx context.Context) error
	// RefundRun leaves the key of a held grant unused.
	RefundRun(ctx context.Context, t fence.Token) error
}

func hasRunKey(x driver.Extension) bool {
	r, ok := x.(runExtension)
	return ok && r.HasRunKey()
}

// checkRunKey keeps a request with a key from a service that would ignore the key. Other
// engines refuse the extension themselves.
func (s *session) checkRunKey(ctx context.Context, req *Request) error {
	if !hasRunKey(req.Extension) {
		return nil
	}
	rs, ok := s.ds.(runSession)
	if !ok {
		return nil
	}
	call, cancel := context.WithTimeout(ctx, max(s.c.cfg.OpenTimeout, s.c.cfg.TTL))
	defer cancel()
	err := callError(rs.CheckRunKeys(call))
	if err == nil {
		return nil
	}
	kind := kindOf(err)
	if ctx.Err() != nil {
		kind, err = interrupted(ctx, err)
	}
	return s.c.cfg.Errors.CallFailed(req.Op(), req.Lock, kind, err)
}

// releaseUnused releases a grant that its caller never received. No work was done, so the
// release must not report a success, and a key is refunded first. An unconfirmed release
// continues in the background.
func (h *Handle) releaseUnused(ctx context.Context) {
	if rs, ok := h.s.ds.(runSession); ok && h.hasRunKey {
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.s.c.releaseTimeout())
		defer cancel()
		if err := rs.RefundRun(call, h.token); err != nil {
			h.s.c.cfg.Logger.Warn("failed to refund the key of an unused grant", "lock", h.lock, "error", err)
		}
	}
	h.hasOutcome = false
	_ = h.Release(ctx, true)
}
