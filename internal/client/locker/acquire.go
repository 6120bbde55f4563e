package locker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"holdfast/fence"
	"holdfast/internal/base/sleep"
	"holdfast/internal/client/ctxerr"
	"holdfast/internal/client/watchdog"
	"holdfast/internal/driver"
)

// Request describes one acquire. See the options of package holdfast.
type Request struct {
	Lock       string
	Try        bool // fail instead of waiting
	Fenced     bool // require a valid token; otherwise the token is discarded
	UntilClose bool
	Gates      []Gate
	Liveness   *Liveness
	Terms      driver.Terms
	Candidate  bool
	Queued     chan<- struct{}
	Promises   Promise

	wait *explicitWait // nil unless the call has a wait apart from its context

	hasFixedLimit bool
	onOtherLimit  func(limitInUse uint32) // may be nil
	awaitedLimit  uint32                  // the other limit that has refused it, or 0
}

// Op returns the name of the operation, for errors.
func (r *Request) Op() string {
	if r.Try {
		return "try"
	}
	return "acquire"
}

// Acquire returns a held lock whose gates are armed. After an error nothing stays held,
// although the cancellation or release may finish in the background.
func (c *Client) Acquire(ctx context.Context, req Request) (*Handle, error) {
	if req.wait != nil || len(req.Gates) > 0 {
		var e effort
		e.begin(ctx, c, req)
		return e.run(ctx)
	}
	h, err := c.obtain(ctx, &req)
	if err != nil {
		return nil, err
	}
	if err := h.checkUsable(ctx, req.Op()); err != nil {
		h.releaseUnused(ctx)
		return nil, err
	}
	if err := h.start(ctx, &req); err != nil {
		return nil, err
	}
	return h, nil
}

// obtain returns a held lock with a valid token, before its gates are armed.
func (c *Client) obtain(ctx context.Context, req *Request) (*Handle, error) {
	h, err := c.acquire(ctx, req)
	if err != nil {
		return nil, err
	}
	if !req.Fenced {
		h.token = fence.Token{}
	} else if err := checkToken(h); err != nil {
		h.releaseUnused(ctx)
		return nil, Wrap(req.Op(), req.Lock, nil, err)
	}
	return h, nil
}

// checkToken rejects a grant whose token is malformed or belongs to another lock.
func checkToken(h *Handle) error {
	if err := h.token.Validate(); err != nil {
		return fmt.Errorf("engine returned an unusable token: %w", err)
	}
	if h.token.Lock != h.lock {
		return fmt.Errorf("engine returned a token for lock %q", h.token.Lock)
	}
	return nil
}

// maxRestarts limits how often one acquire moves to a new session, in case the service
// ends every session as soon as it is used.
const maxRestarts = 5

// acquire returns a handle, or an error with nothing held.
//
// If the session ends before the service has confirmed the request, the request restarts
// in a new session. The caller need not know, because it had neither a grant nor a place
// in the queue. A request that was queued has lost its place, and fails.
func (c *Client) acquire(ctx context.Context, req *Request) (*Handle, error) {
	op, name := req.Op(), req.Lock
	var stalled *waiter // an earlier attempt of a try, whose session could not be renewed
	for restarts := 0; ; {
		s, err := c.sessionFor(ctx, op, name)
		if err != nil {
			return nil, err
		}
		if err := s.checkRunKey(ctx, req); err != nil {
			return nil, err
		}
		w, err := s.begin(ctx, req)
		switch {
		case errors.Is(err, errSessionOver):
			continue // s is no longer the current session
		case err != nil:
			return nil, Wrap(op, name, ErrLimit, err)
		}
		if stalled != nil {
			return s.awaitLastTry(ctx, w, stalled.begun)
		}
		h, err := s.await(ctx, w)
		if err == nil {
			return h, nil
		}
		if w.restartable && restarts < maxRestarts {
			if req.Try && w.unreachable {
				stalled = w
			}
			c.restartBackoff(ctx, restarts)
			restarts++
			continue
		}
		// A request that already awaits the limit was refused by a service that cannot queue it.
		if req.awaitedLimit == 0 && req.mayAwaitLimit(ctx, err) {
			c.awaitLimit(req, err)
			continue
		}
		isHeldElsewhere := w.kind == ErrBusy && c.holdsWithOtherTTL(name)
		if isHeldElsewhere && req.Try {
			// The service knows only of sessions.
			return nil, Wrap(op, name, ErrHeldByYou, err)
		}
		failure := Wrap(op, name, w.kind, err)
		failure.waitedForItself = isHeldElsewhere || (w.kind == ErrBusy && s.holds(name))
		failure.awaitedLimit = req.awaitedLimit
		return nil, failure
	}
}

// holds reports whether the session has a grant of the lock that has not ended.
func (s *session) holds(lock string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.mu.handles, func(h *Handle) bool {
		return h != nil && h.lock == lock && h.endCause == nil
	})
}

// awaitLastTry waits for a try that an outage has moved to a new session. A system can open
// sessions and refuse everything else, as Redis does after a failed snapshot. The try therefore
// gets what is left of its first TTL, or enough time for an answer, and no further session.
func (s *session) awaitLastTry(ctx context.Context, w *waiter, begun watchdog.Instant) (*Handle, error) {
	cfg := &s.c.cfg
	wait, cancel := context.WithTimeout(ctx, max(begun+cfg.TTL-w.begun, cfg.OpenTimeout))
	defer cancel()
	h, err := s.await(wait, w)
	if err == nil {
		return h, nil
	}
	kind := w.kind
	if w.unreachable {
		kind, err = ErrUnavailable, s.obstacle(w, false)
	}
	if ctx.Err() == nil {
		err = ctxerr.Hide(err)
	}
	return nil, Wrap("try", w.lock, kind, err)
}

// sessionFor returns the session for an acquire, or the error that the acquire fails with.
func (c *Client) sessionFor(ctx context.Context, op, name string) (*session, error) {
	if ctx.Err() != nil {
		return nil, Wrap(op, name, nil, contextError(ctx))
	}
	s, err := c.session(ctx)
	switch {
	case errors.Is(err, ErrLockerClosed):
		return nil, Wrap(op, name, ErrLockerClosed, nil)
	case err != nil && ctx.Err() != nil:
		kind, err := interrupted(ctx, err)
		return nil, Wrap(op, name, kind, err)
	case err != nil:
		return nil, Wrap(op, name, cmp.Or(kindOf(err), ErrUnavailable), err)
	}
	return s, nil
}

// restartBackoff waits before every restart but the first.
func (c *Client) restartBackoff(ctx context.Context, restarts int) {
	if restarts == 0 {
		return
	}
	pause := min(c.cfg.Interval/4, 100*time.Millisecond) << restarts
	sleep.For(ctx, pause/2+rand.N(pause/2+1))
}

// start confirms a run and starts the liveness check. On failure it releases the grant.
func (h *Handle) start(ctx context.Context, req *Request) error {
	if h.run != nil {
		defer h.s.c.beginConfirmation()()
	}
	err := h.confirmRun(ctx, req.Op())
	if err == nil {
		err = h.beginWork(req)
	}
	if err != nil {
		h.releaseUnused(ctx)
		return err
	}
	h.activate(req)
	return nil
}

// checkUsable fails if ctx or the grant has ended.
func (h *Handle) checkUsable(ctx context.Context, op string) error {
	if ctx.Err() != nil {
		return h.wrap(op, nil, contextError(ctx))
	}
	if loss := h.Loss(); loss != nil {
		return h.wrap(op, nil, loss)
	}
	return nil
}

// activate applies the options that last as long as the grant.
func (h *Handle) activate(req *Request) {
	if req.Liveness != nil {
		h.hasLiveness = true
		go h.monitorLiveness(*req.Liveness)
	}
	h.untilClose = req.UntilClose
}
