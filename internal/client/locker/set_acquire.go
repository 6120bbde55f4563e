package locker

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"holdfast/internal/client/waiting"
)

// maxConcurrentTries limits the requests that one set has in flight.
const maxConcurrentTries = 128

// AcquireSet returns all the locks with their gates armed, or an error with none of them
// held. If try is set, it fails instead of waiting. It takes ownership of reqs. If a gate
// cannot be armed yet, it gives back all the locks and starts again.
func (c *Client) AcquireSet(ctx context.Context, reqs []Request, try bool) (*Set, error) {
	op := (&Request{Try: try}).Op()
	members, err := c.orderMembers(op, reqs)
	if err != nil {
		return nil, err
	}
	for i := range members {
		members[i].Try, members[i].Fenced = try, true
	}
	a := c.newArmer(ctx, &Request{Try: try}, false)
	for {
		s, err := c.acquireMembers(ctx, &a, members, try)
		if !a.givesBack {
			return s, err
		}
		a.pause(ctx, a.wait.Next(a.setback.event(waiting.GaveBack)).Pause)
	}
}

// acquireMembers makes one attempt at a set.
func (c *Client) acquireMembers(ctx context.Context, a *armer, members []Request, try bool) (*Set, error) {
	s := newSet(ctx, len(members))
	complete := false
	defer func() {
		if !complete { // also when a gate panics
			s.cancel(ErrReleased)
			c.discard(ctx, s.handles)
		}
	}()
	err := c.fill(ctx, a, s, members, try)
	// A loss is also the real cause of any wait or arming that it interrupted.
	if lock, loss := s.loss(); loss != nil {
		return nil, Wrap(a.op, lock, c.closedKind(), loss)
	}
	if err != nil {
		return nil, err
	}
	whole := members[0]
	whole.UntilClose = isUntilClose(members)
	for _, h := range s.handles {
		if err := h.beginWork(&whole); err != nil {
			return nil, err
		}
	}
	s.activate(members)
	complete = true
	return s, nil
}

// fill acquires the members in order and then arms their gates. It stops when a member
// is lost, since a later one could otherwise be granted in a new session.
func (c *Client) fill(ctx context.Context, a *armer, s *Set, members []Request, try bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	// Concurrent tries can each win a part. Only a caller that waits recovers from that.
	if !try && len(members) > 1 {
		if err := c.takeFreePrefix(ctx, s, members); err != nil {
			return a.explainRefusal(ctx, err)
		}
	}
	for i := len(s.handles); i < len(members); i++ {
		h, err := c.obtain(ctx, &members[i])
		if err != nil {
			return a.explainRefusal(ctx, err)
		}
		s.add(h)
	}
	a.beginArming(s.handles...)
	for i, h := range s.handles {
		if err := a.arm(ctx, h, members[i].Gates); err != nil {
			return err
		}
	}
	return nil
}

// takeFreePrefix tries the members in batches and adds those before the first refusal to
// s. It releases the others: keeping one while waiting for a lower name could deadlock.
//
// It stops before a member with a value, whose grant would replace the lock's stored value
// even if the set never reaches that member.
func (c *Client) takeFreePrefix(ctx context.Context, s *Set, members []Request) error {
	if i := slices.IndexFunc(members, hasValue); i >= 0 {
		members = members[:i]
	}
	for batch := range slices.Chunk(members, maxConcurrentTries) {
		handles, busy, err := c.tryTogether(ctx, batch)
		for len(handles) > 0 && handles[0] != nil && checkToken(handles[0]) == nil {
			s.add(handles[0])
			handles = handles[1:]
		}
		if err != nil || len(handles) > 0 {
			c.discard(ctx, slices.DeleteFunc(handles, func(h *Handle) bool { return h == nil }))
			if err == nil && ctx.Err() != nil {
				obstacle, next := errNoAnswer, &members[len(s.handles)]
				if busy {
					obstacle = ErrBusy
				}
				kind, cause := interrupted(ctx, obstacle)
				return Wrap(next.Op(), next.Lock, kind, cause)
			}
			return err
		}
	}
	return nil
}

// hasValue reports whether the request publishes a value with its grant.
func hasValue(r Request) bool { return r.Terms.Value != nil }

// tryTogether returns the handle of each lock that was free, and whether any was not. Its
// error is the first one that an ordinary acquire would not overcome.
func (c *Client) tryTogether(ctx context.Context, reqs []Request) (handles []*Handle, busy bool, err error) {
	s, err := c.sessionFor(ctx, reqs[0].Op(), reqs[0].Lock)
	if err != nil {
		return nil, false, err
	}
	// The tries begin back to back, so that they share messages and log entries.
	waiters := make([]*waiter, 0, len(reqs))
	for _, req := range reqs {
		req.Try, req.Queued = true, nil
		w, err := s.begin(ctx, &req)
		if err != nil {
			break // an ordinary acquire opens another session, or reports the error
		}
		waiters = append(waiters, w)
	}
	// They are awaited concurrently, because each cancellation can take a while.
	handles, errs := make([]*Handle, len(reqs)), make([]error, len(reqs))
	refused := make([]bool, len(reqs))
	var tries sync.WaitGroup
	for i, w := range waiters {
		tries.Go(func() {
			var err error
			handles[i], err = s.await(ctx, w)
			if err != nil && !worthWaiting(w) && !reqs[i].mayAwaitLimit(ctx, err) {
				errs[i] = Wrap(reqs[i].Op(), reqs[i].Lock, w.kind, err)
			}
			refused[i] = err != nil && !w.restartable
		})
	}
	tries.Wait()
	return handles, slices.Contains(refused, true), cmp.Or(errs...)
}

// worthWaiting reports whether an ordinary acquire may succeed where the try w failed.
func worthWaiting(w *waiter) bool {
	return w.restartable || w.kind == ErrBusy || w.kind == ErrHeldByYou || w.kind == ErrClosed
}

// discard releases grants that the caller never saw. Once ctx has ended it waits only
// briefly, as a cancelled acquire does, and the releases continue in the background.
func (c *Client) discard(ctx context.Context, handles []*Handle) {
	if len(handles) == 0 {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = releaseAll(ctx, handles, true) // retried in the background if unconfirmed
	}()
	select {
	case <-done:
		return
	case <-ctx.Done():
	}
	timeout := time.NewTimer(min(c.cfg.CallTimeout, time.Second))
	defer timeout.Stop()
	select {
	case <-done:
	case <-timeout.C:
	}
}

// closedKind returns ErrLockerClosed after Close, and nil before.
func (c *Client) closedKind() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return ErrLockerClosed
	}
	return nil
}
