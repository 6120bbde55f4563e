package locker

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// maxConcurrentTries limits the requests that one set has in flight.
const maxConcurrentTries = 128

// AcquireSet returns all the locks with their gates armed, or an error with none of them
// held. If try is set, it fails instead of waiting. It takes ownership of reqs.
func (c *Client) AcquireSet(ctx context.Context, reqs []Request, try bool) (*Set, error) {
	op := (&Request{Try: try}).Op()
	members, err := c.orderMembers(op, reqs)
	if err != nil {
		return nil, err
	}
	for i := range members {
		members[i].Try, members[i].Fenced = try, true
	}
	s := newSet(ctx, len(members))
	complete := false
	defer func() {
		if !complete { // also when a gate panics
			s.cancel(ErrReleased)
			c.discard(ctx, s.handles)
		}
	}()
	err = c.fill(ctx, s, members, try)
	// A loss is also the real cause of any wait or arming that it interrupted.
	if lock, loss := s.loss(); loss != nil {
		return nil, c.cfg.Errors.CallFailed(op, lock, c.closedKind(), loss)
	}
	if err != nil {
		return nil, err
	}
	s.activate(members)
	complete = true
	return s, nil
}

// fill acquires the members in order and then arms their gates. It stops when a member
// is lost, since a later one could otherwise be granted in a new session.
func (c *Client) fill(ctx context.Context, s *Set, members []Request, try bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	// Concurrent tries can each win a part. Only a caller that waits recovers from that.
	if !try && len(members) > 1 {
		if err := c.takeFreePrefix(ctx, s, members); err != nil {
			return err
		}
	}
	for i := len(s.handles); i < len(members); i++ {
		h, err := c.obtain(ctx, &members[i])
		if err != nil {
			return err
		}
		s.add(h)
	}
	for i, h := range s.handles {
		if err := h.armAndCheck(ctx, &members[i]); err != nil {
			return err
		}
	}
	return nil
}

// takeFreePrefix tries the members concurrently and adds those before the first refusal
// to s. It releases the others: keeping one while waiting for a lower name could deadlock.
func (c *Client) takeFreePrefix(ctx context.Context, s *Set, members []Request) error {
	handles, errs := make([]*Handle, len(members)), make([]error, len(members))
	var (
		next    atomic.Int64
		refused atomic.Bool
		workers sync.WaitGroup
	)
	for range min(len(members), maxConcurrentTries) {
		workers.Go(func() {
			for !refused.Load() {
				i := int(next.Add(1)) - 1
				if i >= len(members) {
					return
				}
				req := members[i]
				req.Try, req.Queued = true, nil
				if handles[i], errs[i] = c.obtain(ctx, &req); errs[i] != nil {
					refused.Store(true)
				}
			}
		})
	}
	workers.Wait()
	for len(handles) > 0 && handles[0] != nil {
		s.add(handles[0])
		handles = handles[1:]
	}
	c.discard(ctx, slices.DeleteFunc(handles, func(h *Handle) bool { return h == nil }))
	for _, err := range errs {
		if err != nil && !worthWaiting(err) {
			return err
		}
	}
	return nil
}

// worthWaiting reports whether a request that waits may succeed where a try failed with err.
func worthWaiting(err error) bool {
	return errors.Is(err, ErrBusy) || errors.Is(err, ErrHeldByYou) || errors.Is(err, ErrClosed)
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
