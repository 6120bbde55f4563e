package holdfast_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/internal/testkit/testutil"
)

// The outer work's cause matches its error, so an inner call took it for one that adds nothing.
func TestNestedCallsKeepTheCallersCause(t *testing.T) {
	for name, run := range runners {
		synctest.Test(t, func(t *testing.T) {
			h := newHost(t)
			caller, cancel := context.WithTimeoutCause(t.Context(), time.Second, errCustom)
			defer cancel()
			testutil.Check(t, h.Run(caller, "outer", func(outer context.Context, _ *holdfast.Grant) error {
				cause := run(outer, h, func(inner context.Context, _ held) error {
					<-inner.Done()
					return context.Cause(inner)
				})
				_, tooLate := h.Acquire(outer, "other")
				for _, err := range []error{cause, tooLate} {
					if !errors.Is(err, errCustom) || !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("%s: got %v, want the deadline and its cause", name, err)
					}
				}
				return nil
			}))
		})
	}
}

// pooledContext is like the context of a web framework, which resets it after the request.
type pooledContext struct {
	context.Context
	reset atomic.Bool
}

func (c *pooledContext) Err() error {
	if c.reset.Load() {
		panic("the context was used after its request")
	}
	return c.Context.Err()
}

func TestKeptContextLeavesTheCallersAlone(t *testing.T) {
	for name, run := range runners {
		synctest.Test(t, func(t *testing.T) {
			caller := &pooledContext{Context: t.Context()}
			var kept []context.Context
			testutil.Check(t, run(caller, newHost(t), func(ctx context.Context, _ held) error {
				kept = append(kept, ctx)
				return nil
			}))
			caller.reset.Store(true)
			<-kept[0].Done()
			if !errors.Is(kept[0].Err(), context.Canceled) {
				t.Errorf("%s: got %v", name, kept[0].Err())
			}
		})
	}
}
