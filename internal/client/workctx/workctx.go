// Package workctx makes the contexts that are passed to work under a lock.
//
// They check the lease against the clock in Err and Done, because after a pause the work may run
// before any timer does. Each is a thin layer over a context of the standard library, which
// therefore ends the contexts derived from it in the same call that ends it.
package workctx

import (
	"context"
	"fmt"
)

// A Lease is a grant, a set of grants, or the context of one.
type Lease interface {
	// Err checks the clock. If the lease has expired, it first ends the contexts that depend on it.
	Err() error
}

// WithCancelCause is [context.WithCancelCause] for the context of a lease. The result still checks
// the clock, which a standard child would not, because it never calls its parent's Err.
func WithCancelCause(lease context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(lease)
	return &checked{Context: ctx, lease: lease}, cancel
}

// A checked context consults its lease before it says whether it has ended.
type checked struct {
	context.Context
	lease Lease
}

func (c *checked) Done() <-chan struct{} {
	_ = c.lease.Err()
	return c.Context.Done()
}

func (c *checked) Err() error {
	_ = c.lease.Err()
	return c.Context.Err()
}

// String keeps package fmt from reading the fields of a context that is in use.
func (c *checked) String() string { return fmt.Sprint(c.Context) }
