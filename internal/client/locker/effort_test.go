package locker_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/fence"
	"holdfast/internal/client/waiting"
	"holdfast/internal/driver"
)

// A job without a wait failed, and nobody ran it, if its lease ended while it was arming.
func TestOnlyAJobAsksAgainWithoutAWait(t *testing.T) {
	for name, want := range map[string]error{"with a key": nil, "plain": holdfast.ErrSessionLost} {
		bubble(t, func(b *fixture) {
			var slept atomic.Int64
			o := b.options()
			o.Clock = func() time.Duration { return b.clock() + time.Duration(slept.Load()) }
			l, err := b.service.Locker(o)
			if err != nil {
				b.Fatal(err)
			}
			defer l.Close(context.Background())
			suspends := armFunc(func(context.Context, fence.Token) error {
				slept.Store(int64(2 * ttl))
				return nil
			})
			if err := waitingCalls[name](b.ctx, l, holdfast.Arm(suspends)); !errors.Is(err, want) {
				b.Errorf("%s: got %v, want %v", name, err, want)
			}
		})
	}
}

// A crowdedEngine opens no session for the first part of the test.
type crowdedEngine struct {
	driver.Driver
	refusal  *driver.Error
	until    time.Time
	requests *atomic.Int64
}

func (crowdedEngine) Fenced() {}

func (d crowdedEngine) Open(ctx context.Context, req driver.OpenRequest) (driver.Session, error) {
	d.requests.Add(1)
	if time.Now().Before(d.until) {
		return nil, d.refusal
	}
	return d.Driver.Open(ctx, req)
}

// A full quota ended a call at once, however long its wait was.
func TestWaitForRoom(t *testing.T) {
	const s = time.Second
	full := func(quota string) *driver.Error {
		return &driver.Error{Kind: driver.Limit, Outcome: driver.No, Quota: quota}
	}
	overloaded := &driver.Error{Kind: driver.Overloaded, Outcome: driver.No}
	for name, c := range map[string]struct {
		call        string
		refusal     *driver.Error
		lasts, ends time.Duration // the latter is a lower bound
		want        error
	}{
		"room comes":               {"with a wait", full("sessions"), 50 * s, 50 * s, nil},
		"no room comes":            {"with a wait", full("locks"), time.Hour, 60 * s, holdfast.ErrLimit},
		"a quota on the TTL":       {"with a wait", full("max-ttl"), time.Hour, 0, holdfast.ErrLimit},
		"a job without a wait":     {"with a key", full("sessions"), time.Hour, 0, holdfast.ErrLimit},
		"a plain call":             {"plain", full("sessions"), time.Hour, 0, holdfast.ErrLimit},
		"overload within the wait": {"with a wait", overloaded, 40 * s, 40 * s, nil},
	} {
		bubble(t, func(b *fixture) {
			engine := crowdedEngine{b.service.Driver(), c.refusal, b.start.Add(c.lasts), new(atomic.Int64)}
			l, _ := b.lockerOn(engine, b.options())
			err := waitingCalls[c.call](b.ctx, l, holdfast.Arm())
			if !errors.Is(err, c.want) || b.clock() < c.ends || b.clock() > c.ends+waiting.MaxRoomPause {
				b.Errorf("%s: got %v after %v, want %v after %v", name, err, b.clock(), c.want, c.ends)
			}
			if n := engine.requests.Load(); c.refusal != overloaded && n > 35 {
				b.Errorf("%s: %d requests", name, n)
			}
		})
	}
}
