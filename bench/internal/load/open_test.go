//go:build integration

package load

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/bench/internal/systems"
)

// pausedService grants nothing before an instant, and fails for one name.
type pausedService struct {
	until time.Time
	fails string
}

func (s pausedService) Acquire(_ context.Context, name string) (systems.Lock, error) {
	<-time.After(time.Until(s.until))
	if name == s.fails {
		return nil, errors.ErrUnsupported
	}
	return s, nil
}

func (pausedService) End(context.Context)           {}
func (pausedService) Release(context.Context) error { return nil }

func TestOpenLoopChargesAPauseToEveryArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		loop, instants := OpenLoop{Name: strconv.Itoa}, arrivals(1000, 10*time.Second)
		if n := len(instants); n < 9700 || n > 10300 {
			t.Errorf("%d arrivals in 10 s at 1,000 a second", n)
		}
		pool := &Pool{Sessions: []systems.Session{pausedService{until: time.Now().Add(time.Second)}}}
		latencies, err := loop.play(t.Context(), pool, instants, 0)
		if err != nil {
			t.Fatal(err)
		}
		for i, at := range instants {
			if want := max(time.Second-at, 0); latencies[i] != want {
				t.Fatalf("the arrival at %v has latency %v, want %v", at, latencies[i], want)
			}
		}
		pool.Sessions[0] = pausedService{fails: "107"}
		if _, err := loop.play(t.Context(), pool, instants[:10], 100); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("a failed acquire: got %v", err)
		}
	})
}
