package locker

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"
)

// A borrowingDriver uses a connection whose owner closes it after the client.
type borrowingDriver interface {
	// KeepConnection keeps the connection open, whatever its owner does, until done is called.
	KeepConnection() (done func())
}

// Close stops the running functions, ends all sessions and closes the driver. It returns in bounded
// time, and later calls return the same result. It uses only the values of ctx.
//
// A function that has not returned by then keeps its locks, and so does a grant that its caller has not
// released. Close frees the others, and the sessions and the driver end after the last release.
func (c *Client) Close(ctx context.Context) error {
	c.closing.Do(func() { c.closeErr = c.close(ctx) })
	return c.closeErr
}

func (c *Client) close(ctx context.Context) error {
	defer close(c.closeDone)
	c.mu.Lock()
	c.mu.closed = true
	op := c.mu.opening
	c.mu.Unlock()
	sessions := c.sessions()
	awaitChildren := c.closeChildren(ctx)
	running := c.stopWork(ctx, sessions)
	c.awaitConfirmations()
	for _, s := range sessions {
		s.awaitOutcomes()
	}
	if op != nil {
		op.cancel()
	}

	var err error
	if len(running) == 0 {
		err = c.endSessions(op)
	} else {
		for _, s := range sessions {
			err = cmp.Or(err, s.freeGrantsWithoutWork(ctx))
		}
	}
	err = cmp.Or(err, cmp.Or(awaitChildren()...))
	if len(running) > 0 || slices.ContainsFunc(c.children(), (*Client).isLingering) {
		c.outlasting = running
		c.finishLater(op)
		if c.parent == nil {
			c.warnOfKept()
		}
		return err
	}
	if driverErr := c.finish(); driverErr != nil {
		return errors.Join(err, driverErr)
	}
	return err
}

// sessions returns those that have not finished.
func (c *Client) sessions() []*session {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.mu.sessions))
}

// endSessions ends all sessions in bounded time, including that of op, which is nil or cancelled.
func (c *Client) endSessions(op *opening) (err error) {
	timeout := time.NewTimer(c.releaseTimeout())
	defer timeout.Stop()
	if op != nil {
		select {
		case <-op.done:
		case <-timeout.C:
			timeout.Reset(0)
		}
	}
	sessions := c.sessions()
	for _, s := range sessions {
		s.close()
	}
	for _, s := range sessions {
		select {
		case <-s.finished:
			continue
		case <-timeout.C:
			timeout.Reset(0) // do not wait for the other sessions either
		}
		if cause := s.kill(); cause != nil {
			err = Wrap("close", "", ErrReleasePending, cause)
		}
	}
	return err
}

// isLingering reports whether a client whose Close has returned still serves some work.
func (c *Client) isLingering() bool {
	select {
	case <-c.finished:
		return false
	default:
		return true
	}
}

// finishLater completes Close in the background, once the outlasting work of c and that of its
// children has ended. No goroutine waits for that work, because a testing/synctest bubble in which a
// grant is never released could then not end.
func (c *Client) finishLater(op *opening) {
	done := func() {}
	if d, ok := c.driver.(borrowingDriver); ok {
		done = d.KeepConnection()
	}
	rest := func() {
		defer done()
		for _, h := range c.outlasting {
			h.awaitStop(nil)
		}
		err := c.endSessions(op)
		for _, child := range c.children() {
			<-child.finished
		}
		if err := errors.Join(err, c.finish()); err != nil {
			c.cfg.Logger.Warn("failed to close the locker after its last release", "error", err)
		}
	}
	c.restOfClose.Store(&rest)
	c.resumeClose()
}

// resumeClose starts the rest of a Close that has returned, unless some work still needs its session.
// A session's mutex may be held.
func (c *Client) resumeClose() {
	rest := c.restOfClose.Load()
	if rest == nil || slices.ContainsFunc(c.outlasting, (*Handle).needsSession) {
		return
	}
	if c.restOfClose.CompareAndSwap(rest, nil) {
		go (*rest)()
	}
}

// awaitFinishIfIdle is called after a release. If that has ended the last work of a closed client, it
// waits a bounded time for the rest of Close, so that the caller may close the engine's connection next.
func (c *Client) awaitFinishIfIdle() {
	select {
	case <-c.closeDone:
	default:
		return
	}
	for _, each := range append(c.children(), c) {
		if slices.ContainsFunc(each.outlasting, (*Handle).needsSession) {
			return
		}
	}
	<-c.finished
}

// finish closes the driver, unless that belongs to a parent. No session is left.
func (c *Client) finish() error {
	defer close(c.finished)
	if c.parent != nil {
		return nil
	}
	if err := c.driver.Close(); err != nil {
		return Wrap("close", "", nil, err)
	}
	return nil
}
