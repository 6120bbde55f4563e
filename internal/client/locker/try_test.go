package locker_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/lockertest"
)

var errNoWrites = errors.New("writes are disabled")

// A refusingEngine opens sessions, but refuses their acquires and renewals until a given time.
type refusingEngine struct{ until time.Time }

func (e refusingEngine) refusal() error {
	if time.Now().Before(e.until) {
		return &driver.Error{Kind: driver.Unavailable, Err: errNoWrites}
	}
	return nil
}

func (e refusingEngine) Acquire(context.Context, driver.AcquireRequest) (driver.Grant, error) {
	return driver.Grant{ID: "1"}, e.refusal()
}

func (e refusingEngine) Keepalive(context.Context) (driver.Pulse, error) {
	return driver.Pulse{}, e.refusal()
}

func (e refusingEngine) Open(context.Context, driver.OpenRequest) (driver.Session, error) {
	return e, nil
}

func (refusingEngine) Cancel(context.Context, driver.RequestID) error       { return nil }
func (refusingEngine) Release(context.Context, driver.ReleaseRequest) error { return nil }
func (refusingEngine) End(context.Context) error                            { return nil }
func (refusingEngine) Close() error                                         { return nil }

// Each new session gave a try another lease in which to fail.
func TestTryHasOneDeadline(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		ttl, outage time.Duration
		granted     bool
	}{
		"lasting outage":  {15 * s, time.Hour, false},
		"short TTL":       {2 * s, time.Hour, false},
		"long TTL":        {300 * s, time.Hour, false},
		"outage of a TTL": {15 * s, 15 * s, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				clock := func() time.Duration { return time.Since(began) }
				l, err := holdfast.NewEfficiencyLocker(refusingEngine{began.Add(c.outage)}, &holdfast.Options{TTL: c.ttl, Clock: clock})
				if err != nil {
					t.Fatal(err)
				}
				defer lockertest.Close(l)
				_, err = l.TryAcquire(t.Context(), "a", holdfast.UntilClose())
				if (err == nil) != c.granted || clock() < c.ttl || clock() > c.ttl+holdfast.DefaultOpenTimeout {
					t.Fatalf("got %v after %v", err, clock())
				}
				explained := errors.Is(err, holdfast.ErrUnavailable) && errors.Is(err, errNoWrites)
				if !c.granted && (!explained || errors.Is(err, context.DeadlineExceeded)) {
					t.Errorf("got %v, want an unavailable engine and its reply", err)
				}
			})
		})
	}
}

// Only a try is limited to one more session: the caller of Acquire has chosen to wait.
func TestWaitOutlastsTheDeadlineOfATry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		clock := func() time.Duration { return time.Since(began) }
		l, err := holdfast.NewEfficiencyLocker(refusingEngine{began.Add(3 * holdfast.DefaultTTL)}, &holdfast.Options{Clock: clock})
		if err != nil {
			t.Fatal(err)
		}
		defer lockertest.Close(l)
		if _, err := l.Acquire(t.Context(), "a", holdfast.UntilClose()); err != nil {
			t.Errorf("got %v after %v, want the lock when the outage ends", err, clock())
		}
	})
}
