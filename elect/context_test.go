package elect_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/elect"
	"holdfast/engine/memlock"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testutil"
)

// A standard child of the grant's context does not consult the clock, so it stayed live until a
// timer had run.
func TestTermEndsAtItsFirstCheckAfterAPause(t *testing.T) {
	for range 200 {
		inBubble(t, func(w *world) {
			var paused atomic.Int64
			clock := func() time.Duration { return time.Since(w.start) + time.Duration(paused.Load()) }
			locker := testutil.Must(w.service.Locker(&holdfast.Options{TTL: ttl, Clock: clock}))(w)
			defer locker.Close(w.Context())
			caller, cancel := context.WithCancel(w.Context())
			defer cancel()
			candidate := testutil.Must(elect.New(locker, office, nil))(w)
			err := candidate.Run(caller, func(ctx context.Context, _ *holdfast.Grant) error {
				defer cancel()
				child, stop := context.WithTimeout(ctx, time.Hour)
				defer stop()
				paused.Store(int64(2 * ttl))
				if ctx.Err() == nil || !errors.Is(context.Cause(child), holdfast.ErrLost) {
					w.Errorf("after a pause, the context's child has the cause %v", context.Cause(child))
				}
				return nil
			})
			if !errors.Is(err, context.Canceled) {
				w.Errorf("Run returned %v", err)
			}
		})
	}
}

func TestTermEndsWithTheCallersDeadline(t *testing.T) {
	inBubble(t, func(w *world) {
		errShift := errors.New("end of the shift")
		caller, cancel := context.WithTimeoutCause(w.Context(), time.Minute, errShift)
		defer cancel()
		candidate := w.candidate("a", elect.Options{StopOnFailure: true})
		err := candidate.Run(caller, func(ctx context.Context, g *holdfast.Grant) error {
			<-ctx.Done()
			if ctx.Err() != context.DeadlineExceeded || !errors.Is(context.Cause(ctx), errShift) {
				w.Errorf("the term ended with %v and the cause %v", ctx.Err(), context.Cause(ctx))
			}
			pass(2 * ttl)
			testutil.Check(w, g.Context().Err()) // the handover waits for the function
			return ctx.Err()
		})
		if !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, errShift) || candidate.Standing().FailedTerms != 0 {
			w.Errorf("Run returned %v, and the standing is %+v", err, candidate.Standing())
		}
	})
}

// lateTimer is a context that ends a moment after its deadline, as any does on a busy machine.
type lateTimer struct{ context.Context }

func (c lateTimer) Deadline() (time.Time, bool) {
	deadline, ok := c.Context.Deadline()
	return deadline.Add(-time.Millisecond), ok
}

func TestTimeoutOfASocketAtTheDeadlineIsNoFailure(t *testing.T) {
	inBubble(t, func(w *world) {
		caller, cancel := context.WithTimeout(w.Context(), time.Minute)
		defer cancel()
		candidate := w.candidate("a", elect.Options{StopOnFailure: true})
		err := candidate.Run(lateTimer{caller}, func(ctx context.Context, _ *holdfast.Grant) error {
			deadline, _ := ctx.Deadline()
			pass(time.Until(deadline))
			return errors.New("i/o timeout")
		})
		if !errors.Is(err, context.DeadlineExceeded) || candidate.Standing().FailedTerms != 0 {
			w.Errorf("Run returned %v, and the standing is %+v", err, candidate.Standing())
		}
	})
}

// memlock used to refuse Observe as unsupported.
func TestFollowerOnMemlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service := memlock.New(nil)
		defer service.Close()
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		var candidates []*elect.Elector
		for _, label := range []string{"a:8080", "b:8080"} {
			locker := testutil.Must(service.Locker(&holdfast.Options{Label: label}))(t)
			t.Cleanup(func() { _ = lockertest.Close(locker) })
			candidates = append(candidates, testutil.Must(elect.New(locker, office, nil))(t))
		}
		var seen []string
		go func() {
			for leader, err := range candidates[1].Observe(ctx) {
				if err == nil {
					seen = append(seen, leader.Label)
				} else if ctx.Err() == nil {
					t.Error(err)
				}
			}
		}()
		for _, candidate := range candidates {
			synctest.Wait()
			go candidate.Run(ctx, func(ctx context.Context, _ *holdfast.Grant) error {
				<-ctx.Done()
				return nil
			})
		}
		pass(time.Minute)
		testutil.Check(t, candidates[0].StepDown(ctx))
		synctest.Wait()
		if want := []string{"", "a:8080", "b:8080"}; !slices.Equal(seen, want) {
			t.Errorf("the follower saw %q, want %q", seen, want)
		}
	})
}
