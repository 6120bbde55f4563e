//go:build integration

package pglock_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/engine/pglock"
	"holdfast/fence"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

func onBothRoutes(t *testing.T, test func(t *testing.T, w world, connect func() *holdfast.FencedLocker)) {
	for name, newWorld := range map[string]func(testing.TB) world{"direct": direct, "pooled": pooled} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			test(t, w, func() *holdfast.FencedLocker {
				options := holdfast.Options{TTL: time.Minute, OpenTimeout: time.Minute}
				l := testutil.Must(pglock.New(t.Context(), w.clients, &pglock.Options{Options: options}))(t)
				t.Cleanup(func() { _ = lockertest.Close(l) })
				return l
			})
		})
	}
}

func option(t *testing.T, o cluster.AcquireOptions) holdfast.HoldOption {
	return testutil.Must(o.Option())(t)
}

func TestTenCallersShareThreePermits(t *testing.T) {
	onBothRoutes(t, func(t *testing.T, _ world, connect func() *holdfast.FencedLocker) {
		lockers := []*holdfast.FencedLocker{connect(), connect()}
		permit := option(t, cluster.AcquireOptions{Limit: 3})
		var mu sync.Mutex
		inUse, newest := map[uint32]bool{}, map[uint32]uint64{}
		full := make(chan struct{})
		noteFull := sync.OnceFunc(func() { close(full) })
		work := func(ctx context.Context, g *holdfast.Grant) error {
			token := g.Token()
			mu.Lock()
			if token.Slot >= 3 || inUse[token.Slot] || token.Number <= newest[token.Slot] {
				t.Errorf("%v was granted beside the slots %v, after %v", token, inUse, newest)
			}
			inUse[token.Slot], newest[token.Slot] = true, token.Number
			if len(inUse) == 3 {
				noteFull()
			}
			mu.Unlock()
			select {
			case <-full:
			case <-time.After(testwait.Timeout):
				t.Error("three permits were never held at once")
			}
			mu.Lock()
			defer mu.Unlock()
			delete(inUse, token.Slot)
			return nil
		}
		var callers sync.WaitGroup
		for i := range 10 {
			callers.Go(func() {
				for range 3 {
					if err := lockers[i%2].Run(t.Context(), "partner", work, permit, holdfast.WaitAtMost(testwait.Timeout)); err != nil {
						t.Error(err)
					}
				}
			})
		}
		callers.Wait()
	})
}

// The waiters of one locker share their polls, so one answer must wake all that were granted.
func TestAWritersReleaseAdmitsAllReaders(t *testing.T) {
	onBothRoutes(t, func(t *testing.T, w world, connect func() *holdfast.FencedLocker) {
		const readers = 30
		writer, reader, shared := connect(), connect(), option(t, cluster.AcquireOptions{Shared: true})
		written := acquire(t, writer)
		grants := make(chan *holdfast.Grant, readers)
		for range readers {
			go func() {
				g, err := reader.Acquire(t.Context(), "lock", shared, holdfast.UntilClose())
				if err != nil {
					t.Error(err)
				}
				grants <- g
			}()
		}
		testwait.Until(t, "the queue", func() bool { return w.Waiters(t, "lock") == readers })
		release(t, written)
		first := (<-grants).Token()
		if first.Mode != fence.Shared || first.Number <= written.Token().Number {
			t.Errorf("a reader has %v after %v", first, written.Token())
		}
		for range readers - 1 {
			if token := (<-grants).Token(); token != first {
				t.Errorf("a reader has %v beside %v", token, first)
			}
		}
		if _, err := writer.TryAcquire(t.Context(), "lock"); !errors.Is(err, holdfast.ErrBusy) {
			t.Errorf("a writer beside the readers: %v", err)
		}
	})
}

func TestRefusalsOfPermits(t *testing.T) {
	onBothRoutes(t, func(t *testing.T, _ world, connect func() *holdfast.FencedLocker) {
		holder, other := connect(), connect()
		two := option(t, cluster.AcquireOptions{Limit: 2})
		testutil.Must(holder.Acquire(t.Context(), "partner", two, holdfast.UntilClose()))(t)
		for _, c := range []struct {
			options cluster.AcquireOptions
			want    error
			text    string
		}{
			{cluster.AcquireOptions{}, holdfast.ErrLimit, "in use with limit 2"},
			{cluster.AcquireOptions{Shared: true}, holdfast.ErrLimit, "in use with limit 2"},
			{cluster.AcquireOptions{OnceFor: "key"}, holdfast.ErrLimit, "in use with limit 2"},
			{cluster.AcquireOptions{Limit: 1001}, holdfast.ErrInvalid, "at most 1000 permits"},
		} {
			err := other.Run(t.Context(), "partner", succeed, option(t, c.options), holdfast.WaitAtMost(testwait.Timeout))
			if !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.text) {
				t.Errorf("%+v: got %v, want %q", c.options, err, c.text)
			}
		}
		testutil.Check(t, other.Run(t.Context(), "partner", succeed, two))
	})
}

func TestALockSetWithAPermitAndAReader(t *testing.T) {
	onBothRoutes(t, func(t *testing.T, _ world, connect func() *holdfast.FencedLocker) {
		wants := []holdfast.Want{
			holdfast.Named("partner", option(t, cluster.AcquireOptions{Limit: 2}), holdfast.UntilClose()),
			holdfast.Named("tenant", option(t, cluster.AcquireOptions{Shared: true})),
		}
		for range 2 {
			testutil.Must(connect().AcquireAll(t.Context(), wants))(t)
		}
		if _, err := connect().TryAcquireAll(t.Context(), wants); !errors.Is(err, holdfast.ErrBusy) {
			t.Errorf("a third set: %v", err)
		}
	})
}
