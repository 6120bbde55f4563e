package holdfast_test

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/fence"
	"holdfast/gate/memgate"
	"holdfast/internal/testkit/testutil"
)

// Only an HTTP or gRPC gate got more than one attempt.
func TestWaitOutlastsAnOlderWrite(t *testing.T) {
	for bound, want := range map[time.Duration]error{0: nil, time.Second: fence.ErrUndrained} {
		synctest.Test(t, func(t *testing.T) {
			f := newOnceFixture(t)
			gate := testutil.Must(memgate.New(memgate.Config{Lock: "billing", Bound: bound}))(t)
			old := testutil.Must(f.holder.Acquire(t.Context(), "billing", holdfast.Arm(gate)))(t)
			var write sync.WaitGroup
			defer write.Wait()
			write.Go(func() {
				_ = gate.Do(t.Context(), old.Token(), func() error { <-time.After(40 * time.Second); return nil })
			})
			synctest.Wait()
			testutil.Check(t, old.Release(t.Context()))
			if err := f.job.Run(t.Context(), "billing", succeed, holdfast.Arm(gate), holdfast.WaitAtMost(time.Minute)); !errors.Is(err, want) {
				t.Errorf("with the bound %v: got %v", bound, err)
			}
		})
	}
}
