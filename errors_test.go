package holdfast_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testutil"
)

// A locker that waited for its own lock was only advised to wait longer.
func TestWaitForOwnLockSaysThatLocksAreNotReentrant(t *testing.T) {
	idle := func(context.Context, *holdfast.Grant) error { return nil }
	for name, call := range map[string]func(context.Context, *holdfast.FencedLocker) error{
		"Acquire": func(ctx context.Context, l *holdfast.FencedLocker) error {
			return second(l.Acquire(ctx, "job"))
		},
		"Run": func(ctx context.Context, l *holdfast.FencedLocker) error {
			return l.Run(ctx, "job", idle)
		},
		"Run with a wait": func(ctx context.Context, l *holdfast.FencedLocker) error {
			return l.Run(ctx, "job", idle, holdfast.WaitAtMost(time.Second))
		},
		"AcquireAll": func(ctx context.Context, l *holdfast.FencedLocker) error {
			return second(l.AcquireAll(ctx, []holdfast.Want{holdfast.Named("free"), holdfast.Named("job")}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHost(t)
				other := testutil.Must(h.service.Locker(nil))(t)
				defer lockertest.Close(other)
				g := testutil.Must(h.Acquire(t.Context(), "job"))(t)
				defer g.Release(t.Context())
				for l, isHolder := range map[*holdfast.FencedLocker]bool{h.FencedLocker: true, other: false} {
					ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
					err := call(ctx, l)
					cancel()
					if !errors.Is(err, holdfast.ErrBusy) || strings.Contains(err.Error(), "not reentrant") != isHolder {
						t.Errorf("the locker is the holder: %t, and got: %v", isHolder, err)
					}
					if e, _ := errors.AsType[*holdfast.Error](err); name == "Acquire" && e.Err != context.DeadlineExceeded {
						t.Errorf("the locker is the holder: %t, and the cause is %#v", isHolder, e.Err)
					}
				}
			})
		})
	}
}
