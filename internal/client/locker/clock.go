package locker

import "time"

// clockResolution is the age up to which a reading of the default clock is reused.
// That clock takes a system call, and a busy session reads it five times per grant.
// No suspension of the machine is as short, by the wall or the monotonic clock.
const clockResolution = 20 * time.Microsecond

// coarseClock reuses recent readings of a clock. It is not safe for concurrent use.
type coarseClock struct {
	source  func() time.Duration
	reading time.Duration
	taken   time.Time // before the reading
}

func (c *coarseClock) read() time.Duration { return c.readAt(time.Now()) }

func (c *coarseClock) readAt(now time.Time) time.Duration {
	monotonic, wall := now.Sub(c.taken), time.Duration(now.UnixNano()-c.taken.UnixNano())
	if min(monotonic, wall) <= 0 || max(monotonic, wall) > clockResolution {
		c.taken, c.reading = now, c.source()
	}
	return c.reading
}
