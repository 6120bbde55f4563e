package holdfast

import (
	"context"

	"holdfast/fence"
)

// Observe calls see with the lock's holder, at first and after each change, until see returns
// false. A zero token means that the lock is free. Observe opens no session and never requests
// the lock. Follow in package elect offers the same as an iterator.
//
// The Holdfast server and memlock report each change. PostgreSQL and etcd are read twice a second,
// so a shorter hold may be missed. Only the Holdfast server has a published value. What see receives
// may be out of date: use it for routing, not as permission to write.
//
// Observe outlasts outages, during which see is not called. It returns nil if see has ended it.
// Otherwise the error is [ErrInvalid], [ErrDenied], [ErrLockerClosed], the cause of ctx, or
// [ErrUnsupported] on any other engine.
func (l *FencedLocker) Observe(ctx context.Context, name string, see func(token fence.Token, label, host string, value []byte) bool) error {
	return l.c.Observe(ctx, name, see)
}
