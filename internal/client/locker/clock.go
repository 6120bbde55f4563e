package locker

import (
	"sync/atomic"
	"time"
)

const (
	// clockTolerance is the most by which a derived reading lags behind the real one. No
	// suspension of the machine is as short.
	clockTolerance = 20 * time.Microsecond
	// maxClockAge is how long readings are derived from one real reading.
	maxClockAge = 5 * time.Millisecond
)

// defaultClock is shared by all sessions. Its source takes a system call, which costs more
// than anything else in a keepalive.
var defaultClock = &derivedClock{source: sinceBoot, now: time.Now}

// A derivedClock adds the elapsed monotonic time to a recent reading of a clock that
// counts suspension. The monotonic clock stops during a suspension and the wall clock
// does not, so the source is read again as soon as those two disagree. It is safe for
// concurrent use.
type derivedClock struct {
	source func() time.Duration
	now    func() time.Time
	last   atomic.Pointer[clockReading]
}

type clockReading struct {
	value time.Duration
	taken time.Time // at most clockTolerance after value was read
}

func (c *derivedClock) read() time.Duration {
	before := c.now()
	if last := c.last.Load(); last != nil {
		if d, ok := awake(elapsed(last.taken, before)); ok && d <= maxClockAge {
			return last.value + d
		}
	}
	value := c.source()
	after := c.now()
	if d, ok := awake(elapsed(before, after)); ok && d <= clockTolerance {
		c.last.Store(&clockReading{value, after})
	}
	return value
}

func elapsed(from, to time.Time) (monotonic, wall time.Duration) {
	return to.Sub(from), time.Duration(to.UnixNano() - from.UnixNano())
}

// awake returns the monotonic time, and whether the machine ran throughout it. A time that
// does not advance, such as that of testing/synctest, proves nothing.
func awake(monotonic, wall time.Duration) (time.Duration, bool) {
	return monotonic, monotonic > 0 && (wall-monotonic).Abs() <= clockTolerance
}
