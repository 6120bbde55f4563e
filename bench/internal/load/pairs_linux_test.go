//go:build integration

package load

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/bench/internal/systems"
	"holdfast/bench/internal/testbed"
)

// timed is a semaphore that takes 3 ms to acquire and 1 ms to release.
type timed struct {
	permits chan struct{}
	err     error // returned by Release
}

func (s timed) NewSession(context.Context) (systems.Session, error) { return s, nil }
func (s timed) End(context.Context)                                 {}
func (s timed) Close()                                              {}

func (s timed) Acquire(ctx context.Context, _ string) (systems.Lock, error) {
	s.permits <- struct{}{}
	return s, testbed.Wait(ctx, 3*time.Millisecond)
}

func (s timed) Release(ctx context.Context) error {
	defer func() { <-s.permits }()
	return errors.Join(s.err, testbed.Wait(ctx, time.Millisecond))
}

func TestPairsMeasuresKnownTimes(t *testing.T) {
	for name, c := range map[string]struct {
		permits int
		rate    float64
		p50     time.Duration
		err     error
	}{
		"uncontended": {permits: 8, rate: 2000, p50: 3 * time.Millisecond},
		"hand-off":    {permits: 1, rate: 250, p50: 4 * time.Millisecond},
		"failure":     {permits: 8, err: errors.New("lost")},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := timed{make(chan struct{}, c.permits), c.err}
			p := Pairs{Workers: 8, HandOff: c.permits == 1, Warmup: time.Second, Duration: time.Second, Name: func(_, _ int) string { return "a" }}
			got, err := p.Run(t.Context(), &Pool{Clients: []systems.Client{s}, Sessions: []systems.Session{s}})
			if !errors.Is(err, c.err) || math.Abs(got.Value-c.rate) > c.rate/100 || got.P50 != c.p50 {
				t.Errorf("%s: got %+v, %v", name, got, err)
			}
		})
	}
}
