//go:build !linux

package locker

import (
	"sync"
	"time"
)

// sleepJump is the smallest lead of the wall clock over the monotonic clock that is
// treated as a suspension.
const sleepJump = time.Second

var fallbackClock = struct {
	sync.Mutex
	last    time.Time
	elapsed time.Duration
}{last: time.Now()}

// sinceBoot reads the monotonic clock. On some systems that stops during a suspension, so
// forward jumps of the wall clock count too. Setting the wall clock forward can lose a
// lease, but is never unsafe.
func sinceBoot() time.Duration {
	fallbackClock.Lock()
	defer fallbackClock.Unlock()
	now := time.Now()
	step := now.Sub(fallbackClock.last)
	if wall := now.Round(0).Sub(fallbackClock.last.Round(0)); wall > step+sleepJump {
		step = wall
	}
	fallbackClock.last = now
	fallbackClock.elapsed += step
	return fallbackClock.elapsed
}
