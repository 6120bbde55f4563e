package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/fence"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/virtual"
)

func member(t *testing.T, name string, o AcquireOptions, opts ...holdfast.AcquireOption) holdfast.Want {
	option, err := o.Option()
	if err != nil {
		t.Error(err)
	}
	return holdfast.Named(name, append(opts, option)...)
}

// occupancy counts the holders of each slot of each lock; an exclusive holder counts -1.
type occupancy struct {
	sync.Mutex
	slots map[string]int
}

func (o *occupancy) enter(t *testing.T, token fence.Token) (leave func()) {
	o.Lock()
	defer o.Unlock()
	slot, weight := fmt.Sprint(token.Lock, " slot ", token.Slot), -1
	if token.Mode == fence.Shared {
		weight = 1
	}
	if n := o.slots[slot]; token.IsZero() || token.Slot > 1 || n < 0 || n > 0 && weight < 0 {
		t.Errorf("token %v found %d in its slot", token, n)
	}
	o.slots[slot] += weight
	return func() {
		o.Lock()
		defer o.Unlock()
		o.slots[slot] -= weight
	}
}

func TestOverlappingSetsWithSharedLocksAndPermits(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		addr := startService(t).addr
		names := []string{"a", "b/permits", "c", "d/permits", "\uff5e", "\U0001f600"}
		ctx, cancel := context.WithTimeout(t.Context(), 2*testwait.Timeout)
		defer cancel()
		inside := occupancy{slots: map[string]int{}}
		var clients sync.WaitGroup
		for range 8 {
			l := newClient(t, addr, &Options{TTL: time.Hour}).Locker()
			clients.Go(func() {
				for range 25 {
					chosen := rand.Perm(len(names))[:2+rand.N(3)]
					var wants []holdfast.Want
					for _, i := range chosen {
						o := AcquireOptions{Shared: rand.N(2) == 0}
						if strings.HasSuffix(names[i], "/permits") {
							o = AcquireOptions{Limit: 2}
						}
						wants = append(wants, member(t, names[i], o))
					}
					if err := l.RunAll(ctx, wants, func(_ context.Context, s *holdfast.Set) error {
						for _, i := range chosen {
							defer inside.enter(t, s.Token(names[i]))()
						}
						<-time.After(time.Millisecond)
						return nil
					}); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		clients.Wait()
	})
}

func TestSetMemberOptions(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newClient(t, startService(t).addr, &Options{TTL: time.Hour})
		ctx, l := t.Context(), c.Locker()
		for says, wants := range map[string][]holdfast.Want{
			"OncePer in a lock set":    {holdfast.Named("a"), member(t, "b", AcquireOptions{OncePer: time.Hour})},
			"different engine options": {member(t, "b", AcquireOptions{Value: []byte("x")}), member(t, "b", AcquireOptions{Value: []byte("y")})},
		} {
			if _, err := l.AcquireAll(ctx, wants); !errors.Is(err, holdfast.ErrInvalid) || !strings.Contains(err.Error(), says) {
				t.Errorf("got %v, want an invalid set: %s", err, says)
			}
		}
		o := AcquireOptions{Value: []byte("x"), LockDelay: time.Hour, MaxHold: time.Hour}
		s, err := l.AcquireAll(ctx, []holdfast.Want{member(t, "b", o), member(t, "b", o), holdfast.Named("a")})
		testutil.Check(t, err)
		testutil.Check(t, s.Release(ctx))

		// Another caller's period closes a member: the set fails, and keeps nothing.
		g, err := c.Acquire(ctx, "b", AcquireOptions{OncePer: time.Hour})
		testutil.Check(t, err)
		testutil.Check(t, g.Release(ctx))
		_, err = l.AcquireAll(ctx, []holdfast.Want{holdfast.Named("a"), holdfast.Named("b"), holdfast.Named("c")})
		if e, ok := errors.AsType[*holdfast.Error](err); !ok || e.Kind != holdfast.ErrClosed || e.Lock != "b" || e.OpensIn == 0 {
			t.Errorf("a set with a closed member got %v", err)
		}
		s, err = l.TryAcquireAll(ctx, []holdfast.Want{holdfast.Named("a"), holdfast.Named("c")})
		testutil.Check(t, err)
		testutil.Check(t, s.Release(ctx))
	})
}

// This is the recipe for hierarchies in docs/guides/lock-sets.md.
func TestParentLockWaitsForItsChildren(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		addr, ctx := startService(t).addr, t.Context()
		locker := func() *holdfast.FencedLocker { return newClient(t, addr, &Options{TTL: time.Hour}).Locker() }
		child := func(name string) []holdfast.Want {
			return []holdfast.Want{holdfast.Named("tenant/7/" + name), member(t, "tenant/7", AcquireOptions{Shared: true})}
		}
		report, err := locker().AcquireAll(ctx, child("report"))
		testutil.Check(t, err)
		export, err := locker().AcquireAll(ctx, child("export"))
		testutil.Check(t, err)
		queued, done, parent := make(chan struct{}, 1), make(chan error, 1), locker()
		go func() {
			done <- parent.Run(ctx, "tenant/7", func(context.Context, *holdfast.Grant) error {
				if report.Err() == nil || export.Err() == nil {
					return errors.New("the parent was granted beside a child")
				}
				return nil
			}, holdfast.Queued(queued))
		}()
		testwait.Until(t, "the parent waits", func() bool { return len(queued) > 0 })
		if _, err := locker().TryAcquireAll(ctx, child("late")); !errors.Is(err, holdfast.ErrBusy) {
			t.Errorf("a child that came after the parent got %v", err)
		}
		testutil.Check(t, errors.Join(report.Release(ctx), export.Release(ctx)))
		testutil.Check(t, <-done)
	})
}

// A set tried all its members at once. The grant of a later one replaced the lock's
// stored value with its own, which its release then removed.
func TestSetLeavesTheValueOfAMemberThatItDidNotReach(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c, ctx := newClient(t, startService(t).addr, nil), t.Context()
		busy := must[*holdfast.Grant](t)(c.Acquire(ctx, "a", AcquireOptions{}))
		if _, err := c.Put(ctx, "b", []byte("stored"), PutOptions{}); err != nil {
			t.Fatal(err)
		}
		wantValue := func(want string) {
			t.Helper()
			if l, err := c.Get(ctx, "b", GetOptions{}); err != nil || string(l.Value) != want {
				t.Errorf("got %+v, %v; want the value %q", l, err, want)
			}
		}
		wants := []holdfast.Want{holdfast.Named("a"), member(t, "b", AcquireOptions{Value: []byte("published")})}
		soon, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if _, err := c.Locker().AcquireAll(soon, wants); !errors.Is(err, holdfast.ErrBusy) {
			t.Fatalf("got %v, want ErrBusy", err)
		}
		wantValue("stored")
		testutil.Check(t, busy.Release(ctx))
		set := must[*holdfast.Set](t)(c.Locker().AcquireAll(ctx, wants))
		wantValue("published")
		testutil.Check(t, set.Release(ctx))
	})
}
