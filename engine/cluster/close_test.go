package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"holdfast"
	"holdfast/elect"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/virtual"
)

// startStubbornPrimary returns once a function that ignores its context is primary. stop makes that
// function return, and waits for the election to end.
func startStubbornPrimary(t *testing.T, l *holdfast.FencedLocker) (stop func()) {
	started, finish, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
	candidate := testutil.Must(elect.New(l, "primary", nil))(t)
	go func() {
		defer close(done)
		_ = candidate.Run(t.Context(), func(context.Context, *holdfast.Grant) error {
			close(started)
			<-finish
			return nil
		})
	}()
	<-started
	return func() {
		close(finish)
		<-done
	}
}

// The client closed its connection, on which a function's lock is renewed, as soon as its lockers returned.
func TestClosedClientStaysConnectedForAFunction(t *testing.T) {
	t.Parallel()
	for name, lockerOf := range map[string]func(*testing.T, *Client) *holdfast.FencedLocker{
		"its own locker": func(_ *testing.T, c *Client) *holdfast.FencedLocker { return c.Locker() },
		"an additional locker": func(t *testing.T, c *Client) *holdfast.FencedLocker {
			return testutil.Must(holdfast.NewFencedLocker(c.Engine(), &holdfast.Options{Clock: virtual.Clock(t)}))(t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				addr := startService(t).addr
				proxy := newCutter(t, addr)
				closing, other := newClient(t, proxy.Addr(), nil), newClient(t, addr, nil)
				l := lockerOf(t, closing)
				stop := startStubbornPrimary(t, l)
				testutil.Check(t, errors.Join(l.Close(t.Context()), closing.Close(t.Context())))

				<-time.After(4 * holdfast.DefaultTTL)
				if _, err := other.Locker().TryAcquire(t.Context(), "primary"); !errors.Is(err, holdfast.ErrBusy) {
					t.Errorf("a try during the function: %v", err)
				}
				stop()
				testutil.Must(other.Locker().TryAcquire(t.Context(), "primary", holdfast.UntilClose()))(t)
				testwait.Until(t, "the connection is closed", func() bool {
					_, open := proxy.Connections()
					return open == 0
				})
			})
		})
	}
}

// A watch ended only with the connection, so a function that consumed one kept both it and its lock for ever.
func TestCloseEndsAWatchWhileAFunctionKeepsTheConnection(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		closing := newClient(t, startService(t).addr, nil)
		defer startStubbornPrimary(t, closing.Locker())()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var last error
		for _, err := range closing.Watch(ctx, WatchOptions{Lock: "settings"}) {
			last = err
			if err == nil {
				go closing.Close(ctx)
			}
		}
		if !errors.Is(last, holdfast.ErrLockerClosed) {
			t.Errorf("the watch ended with %v", last)
		}
	})
}
