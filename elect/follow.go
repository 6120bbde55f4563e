package elect

import (
	"context"
	"fmt"
	"iter"

	"holdfast/fence"
)

// An Observer reports the holder of a lock. Every [Board] is one. So is a holdfast.FencedLocker on
// the Holdfast server, PostgreSQL, etcd or memlock.
type Observer interface {
	// Observe is as in [Board].
	Observe(ctx context.Context, lock string, see func(token fence.Token, label, host string, value []byte) bool) error
}

// Follow yields the current primary and later changes, until ctx is done or the loop exits. It
// needs no Elector, and never requests the lock. During an outage it yields nothing. The error of
// ctx, or a permanent error, is yielded as the last element.
//
// Only the Holdfast server has values. On the others, put the primary's address into its
// locker's label. PostgreSQL and etcd are read twice a second, so a shorter term may be missed.
func Follow(ctx context.Context, o Observer, name string) iter.Seq2[Primary, error] {
	return func(yield func(Primary, error) bool) {
		left := false
		err := o.Observe(ctx, name, func(token fence.Token, label, host string, value []byte) bool {
			left = !yield(Primary{Token: token, Label: label, Host: host, Value: value}, nil)
			return !left
		})
		if err != nil && !left {
			yield(Primary{}, fmt.Errorf("elect %q: observe: %w", name, err))
		}
	}
}
