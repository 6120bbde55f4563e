package locker

import (
	"context"
	"runtime"
)

// LeaseContext is the context of a grant. It checks the clock on every use, so that no
// work starts on a lease that expired while the machine was suspended.
type LeaseContext struct {
	context.Context
	h *Handle
}

// Bind makes c the context of the grant. It must be called once, before the handle is
// shared. c should be a field of the object that the user holds: when that object is
// garbage collected, the grant is abandoned, unless the request said UntilClose.
func (h *Handle) Bind(c *LeaseContext) {
	*c = LeaseContext{Context: h.ctx, h: h}
	if !h.untilClose {
		h.cleanup = runtime.AddCleanup(c, (*Handle).markDropped, h)
	}
}

func (c *LeaseContext) check() {
	c.h.s.mu.Lock()
	defer c.h.s.mu.Unlock()
	c.h.s.checkExpiry()
}

// Done implements [context.Context].
func (c *LeaseContext) Done() <-chan struct{} {
	c.check()
	return c.Context.Done()
}

// Err implements [context.Context].
func (c *LeaseContext) Err() error {
	c.check()
	return c.Context.Err()
}

// Value implements [context.Context].
func (c *LeaseContext) Value(key any) any {
	c.check()
	return c.Context.Value(key)
}
