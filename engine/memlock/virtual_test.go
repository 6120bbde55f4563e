package memlock_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/engine/memlock"
	"holdfast/fence"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testutil"
)

// The lockers used to read the machine's clock, which stands almost still in a bubble. They never
// renewed their leases, nor noticed that the service had ended them.
func TestLockersUseTheServicesClock(t *testing.T) {
	for name, open := range map[string]func(*memlock.Service) (*holdfast.FencedLocker, error){
		"no options": func(s *memlock.Service) (*holdfast.FencedLocker, error) { return s.Locker(nil) },
		"a TTL": func(s *memlock.Service) (*holdfast.FencedLocker, error) {
			return s.Locker(&holdfast.Options{TTL: time.Second})
		},
		"the driver": func(s *memlock.Service) (*holdfast.FencedLocker, error) {
			return holdfast.NewFencedLocker(s.Driver(), nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				service := memlock.New(nil)
				defer service.Close()
				holder := testutil.Must(open(service))(t)
				defer lockertest.Close(holder)
				other := testutil.Must(open(service))(t)
				defer lockertest.Close(other)

				g := testutil.Must(holder.Acquire(t.Context(), "job"))(t)
				_, err := other.Acquire(t.Context(), "job", holdfast.WaitAtMost(2*time.Minute))
				if !errors.Is(err, holdfast.ErrBusy) || g.Err() != nil {
					t.Errorf("the second locker got %v, and the first has %v", err, g.Err())
				}
				service.Close()
				<-time.After(holdfast.DefaultTTL)
				if !errors.Is(g.Err(), holdfast.ErrLost) {
					t.Errorf("one TTL after the service has stopped, the grant has %v", g.Err())
				}
			})
		})
	}
}

// observeLabels returns a function that waits for the observer, and takes the labels it has seen.
func observeLabels(t *testing.T, l *holdfast.FencedLocker, resume <-chan struct{}) (take func() []string) {
	var labels []string
	go func() {
		err := l.Observe(context.Background(), "job", func(_ fence.Token, label, _ string, _ []byte) bool {
			<-resume
			labels = append(labels, label)
			return true
		})
		if !errors.Is(err, holdfast.ErrLockerClosed) {
			t.Errorf("Observe returned %v", err)
		}
	}()
	synctest.Wait()
	return func() []string {
		synctest.Wait()
		return labels
	}
}

func TestSlowObserverEndsWithTheLatestHolder(t *testing.T) {
	for terms, want := range map[int]int{2: 6, 1000: 1025} {
		synctest.Test(t, func(t *testing.T) {
			service := memlock.New(nil)
			defer service.Close()
			earlier := testutil.Must(service.Locker(&holdfast.Options{Label: "earlier"}))(t)
			defer lockertest.Close(earlier)
			last := testutil.Must(service.Locker(&holdfast.Options{Label: "last"}))(t)
			defer lockertest.Close(last)
			resume := make(chan struct{})
			take := observeLabels(t, earlier, resume)
			for range terms {
				testutil.Check(t, earlier.Run(t.Context(), "job", func(context.Context, *holdfast.Grant) error { return nil }))
			}
			testutil.Must(last.Acquire(t.Context(), "job", holdfast.UntilClose()))(t)
			testutil.Must(last.Acquire(t.Context(), "another", holdfast.UntilClose()))(t)
			close(resume)
			labels := take()
			if len(labels) != want || !slices.Equal(labels[want-3:], []string{"earlier", "", "last"}) {
				t.Errorf("after %d terms, got %d changes, want %d: %q", terms, len(labels), want, labels)
			}
		})
	}
}

// No client's call causes this change, only the service's timer.
func TestObserverSeesALeaseExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service := memlock.New(nil)
		defer service.Close()
		link := drivertest.NewFencedLink(service.Driver())
		start := time.Now()
		clock := func() time.Duration { return time.Since(start) }
		holder := testutil.Must(holdfast.NewFencedLocker(link, &holdfast.Options{Label: "holder", Clock: clock}))(t)
		defer lockertest.Close(holder)
		follower := testutil.Must(service.Locker(nil))(t)
		defer lockertest.Close(follower)
		testutil.Must(holder.Acquire(t.Context(), "job", holdfast.UntilClose()))(t)
		resume := make(chan struct{})
		close(resume)
		take := observeLabels(t, follower, resume)
		link.Cut()
		<-time.After(10 * holdfast.DefaultTTL)
		if labels := take(); !slices.Equal(labels, []string{"holder", ""}) {
			t.Errorf("the follower saw %q", labels)
		}
	})
}
