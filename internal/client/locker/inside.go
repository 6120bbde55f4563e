package locker

import "context"

// A holdKey asks a context for the handle of a lock whose work the context belongs to.
type holdKey struct {
	client *Client
	lock   string
}

// answers reports whether key asks for this handle.
func (h *Handle) answers(key any) bool {
	asked, ok := key.(holdKey)
	return ok && asked.client == h.s.c.root() && asked.lock == h.lock
}

// enclosing returns the grant of a lock under which ctx was made, or nil. No session's mutex may be held.
func (c *Client) enclosing(ctx context.Context, lock string) *Handle {
	h, _ := ctx.Value(holdKey{c.root(), lock}).(*Handle)
	return h
}

// An insideContext tells [Client.enclosing] that it belongs to the work of some grants.
type insideContext struct {
	context.Context
	handles []*Handle
}

func (c *insideContext) Value(key any) any {
	if _, ok := key.(holdKey); ok {
		for _, h := range c.handles {
			if h.answers(key) {
				return h
			}
		}
	}
	return c.Context.Value(key)
}
