package locker

import (
	"context"
	"slices"
	"strconv"
	"strings"
)

// A work says what runs under a grant, and so what Close does with it.
type work uint8

const (
	// noWork is freed by Close. The caller has yet to get the grant, has passed UntilClose, or has dropped it.
	noWork work = iota
	// callersWork is told to stop, and keeps its lock until the release. Close does not wait for it.
	callersWork
	// functionsWork is the same, but Close waits for it for the grace.
	functionsWork
)

// work returns what will run under the request's grant.
func (r *Request) work() work {
	switch {
	case r.Promises&StopsWork != 0:
		return functionsWork
	case r.UntilClose:
		return noWork
	}
	return callersWork
}

type freeingKey struct{}

// FreeingGrants returns a context with which Close treats every grant from an acquire as if it had
// UntilClose. It is for this module's own code, once nothing works under those grants any more.
func FreeingGrants(ctx context.Context) context.Context {
	return context.WithValue(ctx, freeingKey{}, true)
}

// isKeptBy reports whether a Close with this context keeps the grant. s.mu is held.
func (h *Handle) isKeptBy(ctx context.Context) bool {
	if h.releaseCalled || h.dropped.Load() {
		return false
	}
	if h.runs == callersWork {
		_, isOver := h.s.mu.machine.Over() // then no lock is left to keep
		return !isOver && ctx.Value(freeingKey{}) == nil
	}
	return h.runs == functionsWork
}

// maxNamedLocks limits the length of the warning about kept locks.
const maxNamedLocks = 20

// warnOfKept names the locks that outlast Close, with those of the children, which are closed too.
func (c *Client) warnOfKept() {
	var names []string
	for _, each := range append(c.children(), c) {
		for _, h := range each.outlasting {
			if h.needsSession() {
				names = append(names, h.lock)
			}
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if len(names) == 0 {
		return
	}
	list := strings.Join(names[:min(len(names), maxNamedLocks)], ", ")
	if more := len(names) - maxNamedLocks; more > 0 {
		list += " and " + strconv.Itoa(more) + " more"
	}
	c.loudLogger().Warn("the locker is closed, but keeps these locks until they are released or the process ends: "+
		"to free a lock, return from its function or release its grant, or acquire it with holdfast.UntilClose()",
		"locks", list)
}
