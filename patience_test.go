package holdfast_test

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"holdfast"
	"holdfast/fence"
)

func TestRunWaitsAtMost(t *testing.T) {
	for limit, want := range map[time.Duration]error{0: holdfast.ErrBusy, 5 * time.Second: holdfast.ErrBusy, 2 * time.Minute: nil} {
		synctest.Test(t, func(t *testing.T) {
			f := newOnceFixture(t)
			f.holdFor(t, time.Minute)
			defer time.AfterFunc(10*time.Second, f.link.Cut).Stop()
			defer time.AfterFunc(90*time.Second, f.link.Heal).Stop()
			began := time.Now()
			err := f.job.Run(t.Context(), "billing", func(ctx context.Context, _ *holdfast.Grant) error {
				<-time.After(limit) // the limit does not apply to the work
				return ctx.Err()
			}, holdfast.WaitAtMost(limit))
			if took := time.Since(began); !errors.Is(err, want) || errors.Is(err, context.DeadlineExceeded) || err != nil && took != limit {
				t.Errorf("%v: got %v after %v", limit, err, took)
			}
		})
	}
}

func TestTriesAndSetsRefuseWaitAtMost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, wait := newOnceFixture(t), holdfast.WaitAtMost(time.Second)
		_, tryErr := f.job.TryAcquire(t.Context(), "a", wait)
		_, setErr := f.job.AcquireAll(t.Context(), []holdfast.Want{holdfast.Named("a", wait)})
		if !errors.Is(tryErr, holdfast.ErrInvalid) || !errors.Is(setErr, holdfast.ErrInvalid) {
			t.Errorf("got %v and %v", tryErr, setErr)
		}
	})
}

// A downGate's database refuses connections until a time.
type downGate struct{ until time.Time }

func (g downGate) Arm(context.Context, fence.Token) error {
	if time.Now().Before(g.until) {
		return &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	return nil
}

func TestPatienceWithTheDatabaseOfAGate(t *testing.T) {
	const s, never = time.Second, time.Hour
	minute := []holdfast.AcquireOption{holdfast.WaitAtMost(60 * s)}
	for name, c := range map[string]struct {
		wait            []holdfast.AcquireOption
		outage, givesUp time.Duration
		rival, plain    bool
	}{
		"a short outage":          {outage: 10 * s},
		"one TTL without a wait":  {outage: never, givesUp: holdfast.DefaultTTL},
		"a long outage":           {wait: minute, outage: 50 * s},
		"the wait ends":           {wait: minute, outage: never, givesUp: 60 * s},
		"it ends behind a holder": {wait: minute, outage: never, givesUp: 60 * s, rival: true},
		"no wait":                 {wait: []holdfast.AcquireOption{holdfast.WaitAtMost(0)}, outage: never},
		"Run fails at once":       {outage: never, plain: true},
		"Run with a wait":         {wait: minute, outage: 50 * s, plain: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, began := newOnceFixture(t), time.Now()
			if c.rival {
				time.AfterFunc(5*s, func() { f.holdFor(t, never) })
			}
			ran := false
			work := func(context.Context, *holdfast.Grant) error { ran = true; return nil }
			opts := append(c.wait, holdfast.Arm(downGate{began.Add(c.outage)}))
			var err error
			if c.plain {
				err = f.holder.Run(t.Context(), "billing", work, opts...)
			} else {
				_, err = f.holder.RunOnceFor(t.Context(), "billing", "k", work, opts...)
			}
			gaveUp := errors.Is(err, holdfast.ErrUnavailable) && errors.Is(err, holdfast.ErrArm) && time.Since(began) == c.givesUp
			if c.outage == never && !gaveUp || c.outage != never && (!ran || err != nil) {
				t.Errorf("%s: got %v after %v", name, err, time.Since(began))
			}
		})
	}
}

// The job's link hides that the engine can refund a key, so a second request would find the first one's run.
func TestOutageOfAGateIsNoSkip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := holdfast.Arm(downGate{time.Now().Add(time.Second)})
		if result, err := newOnceFixture(t).job.RunOnceFor(t.Context(), "billing", "k", succeed, gate); !result.Ran || err != nil {
			t.Errorf("got %v and error %v", result, err)
		}
	})
}
