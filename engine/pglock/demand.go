package pglock

import "time"

const (
	// shrinkInterval is how often the pool's demand is sampled.
	shrinkInterval = time.Second
	// spareTime is how long a second connection outlasts its last use. It exceeds the default
	// keepalive interval, or each keepalive beside a busy goroutine would need a login.
	spareTime = 3 * time.Second
	// recurrenceTime is the longest pause between two bursts that count as recurring, and how
	// long their connections then outlast their last use.
	recurrenceTime = 30 * time.Second
)

// A demand decides how many idle connections a pool keeps. After a single burst they are closed
// at once, because many replicas share the database's connections. Those that a second burst has
// needed again stay for longer, because each login costs the database a process.
//
// Element i describes the demand for more than i connections at a time.
type demand [mostConnections]struct {
	lastSeen time.Time
	paused   bool // it was absent from the latest sample
	recurs   bool
}

// sample records the most calls that have overlapped since the last sample, and returns the number
// of connections to keep.
func (d *demand) sample(peak int, now time.Time) (keep int) {
	keep = 1
	for i := range d {
		level := &d[i]
		unused, seen := now.Sub(level.lastSeen), i < peak
		if seen {
			// One burst can span several samples, so only a return after a pause counts.
			if level.paused {
				level.recurs = unused <= recurrenceTime
			}
			level.lastSeen = now
		}
		level.paused = !seen
		isSpare := i == 1 && unused < spareTime
		if seen || isSpare || level.recurs && unused < recurrenceTime {
			keep = i + 1
		}
	}
	return keep
}
