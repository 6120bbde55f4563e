package locker

import (
	"testing"
	"time"
)

func TestCoarseClockReusesOnlyRecentReadings(t *testing.T) {
	for step, want := range map[time.Duration]time.Duration{
		1: 1, clockResolution: 1, clockResolution + 1: 2, time.Hour: 2, 0: 2, -1: 2,
	} {
		var reads time.Duration
		c, start := coarseClock{source: func() time.Duration { reads++; return reads }}, time.Now()
		c.readAt(start)
		if got := c.readAt(start.Add(step)); got != want {
			t.Errorf("after %v: reading %d, want %d", step, got, want)
		}
	}
}
