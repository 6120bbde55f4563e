package arming

import (
	"testing"
	"time"
)

// A killed proxy is down for a while, and then waits for its predecessor's requests.
func TestEachObstacleGetsItsOwnMinute(t *testing.T) {
	var r Retry
	start := time.Now()
	for _, step := range []struct {
		second   time.Duration
		obstacle Obstacle
		want     bool
	}{{0, Unreachable, true}, {1, None, false}, {50, Undrained, true}, {60, Unreachable, false}, {109, Undrained, true}, {110, Undrained, false}} {
		now := start.Add(step.second * time.Second)
		if got := r.Allows(step.obstacle, now, now); got != step.want {
			t.Errorf("%+v: got %v", step, got)
		}
	}
}
