package elect

import (
	"context"
	"fmt"
	"iter"
	"time"

	"holdfast"
	"holdfast/fence"
)

// A Board publishes the primary's value and reports who is primary. Engines that
// support values provide one, such as Client.Board in engine/cluster.
type Board interface {
	// Value returns an option that publishes a value for the lifetime of a grant. It
	// rejects values that the engine cannot store.
	Value(value []byte) (holdfast.AcquireOption, error)
	// Put publishes a value until the token's grant ends. It fails if the token is not
	// current. A put that has failed must not take effect after a later one.
	Put(ctx context.Context, lock string, token fence.Token, value []byte) error
	// Observe calls see with the lock's holder and value, immediately and after each
	// change. A zero Token means that there is no holder. It survives reconnects without
	// missing the latest state, and runs until see returns false (the result is then
	// nil), ctx is done, or a permanent error occurs.
	Observe(ctx context.Context, lock string, see func(token fence.Token, label, host string, value []byte) bool) error
}

// A Primary describes the current primary, as reported by an [Observer]. It may be out of
// date. Use it for routing, and rely on a gate for mutual exclusion.
type Primary struct {
	// Token is the primary's fencing token, or zero if there is no primary.
	Token fence.Token
	// Label and Host come from the options of the primary's locker.
	Label string
	Host  string
	// Value is the published value, or nil.
	Value []byte
}

// None reports whether there is no primary.
func (p Primary) None() bool { return p.Token.IsZero() }

// Observe is [Follow] for a Board, which reports every change.
func Observe(ctx context.Context, b Board, name string) iter.Seq2[Primary, error] {
	return Follow(ctx, b, name)
}

// Observe is [Follow] for this election. It uses [Options].Board, or else the locker.
func (e *Elector) Observe(ctx context.Context) iter.Seq2[Primary, error] {
	if e.o.Board != nil {
		return Follow(ctx, e.o.Board, e.name)
	}
	return Follow(ctx, e.locker, e.name)
}

// errNoBoard refuses what only a board can do.
var errNoBoard = fmt.Errorf("%w: values and preference need Options.Board", holdfast.ErrUnsupported)

// lookTimeout bounds what a candidate that was granted the lock waits for the
// board before it takes office all the same.
const lookTimeout = time.Second
