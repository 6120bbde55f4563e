package core

import (
	"math"
	"slices"
	"sort"
	"time"
)

// MaxDrift is how far the state's time of day may be from the leader's before [SetTime] corrects it.
const MaxDrift = 500 * time.Millisecond

// erasKept is how many eras a calendar keeps. It keeps more only for grants that are still held.
const erasKept = 1000

// A Calendar gives the time of day of a clock value, and always the same one. Before
// [RenewalVersion] it knows only the last [SetTime]. It is immutable, and a nil one knows no time.
type Calendar struct {
	zero int64 // the time of day of clock 0, by the last SetTime
	eras []era // oldest first
}

// An era is the time between one [SetTime] and the next.
type era struct {
	zero  int64
	until Clock
	// lastNumber tells whether a grant with the clock until was made before or after the
	// SetTime. Both can be, because the clock stands still during a pause.
	lastNumber uint64
}

// Calendar returns the state's calendar, which may be nil.
func (s *State) Calendar() *Calendar { return s.calendar }

// UnixMilliAt returns the time of day of a clock value, or 0 before the first [SetTime].
func (c *Calendar) UnixMilliAt(at Clock) int64 {
	return c.unixMilli(at, func(e era) bool { return at < e.until })
}

// GrantedUnixMilli returns the time of day at which g was granted, or 0 before the first [SetTime].
func (c *Calendar) GrantedUnixMilli(g *Grant) int64 {
	return c.unixMilli(g.Since, func(e era) bool { return g.Number <= e.lastNumber })
}

// unixMilli converts a clock value by the first era that ends after it.
func (c *Calendar) unixMilli(at Clock, endsLater func(era) bool) int64 {
	zero := c.currentZero()
	if zero == 0 {
		return 0
	}
	// Most calls are about the present, and need no search.
	if n := len(c.eras); n > 0 && endsLater(c.eras[n-1]) {
		zero = c.eras[sort.Search(n, func(i int) bool { return endsLater(c.eras[i]) })].zero
	}
	return zero + time.Duration(at).Milliseconds()
}

func (c *Calendar) currentZero() int64 {
	if c == nil {
		return 0
	}
	return c.zero
}

// Elapsed returns the time between two events, given the difference of their clocks and their
// times of day, which may be 0. The clock misses a pause or a change of leader, and a time of day
// can be set back, so the longer of the two counts. It is for people; no lease depends on it.
func Elapsed(byClock time.Duration, fromUnixMilli, toUnixMilli int64) time.Duration {
	byDay := time.Duration(toUnixMilli-fromUnixMilli) * time.Millisecond
	if fromUnixMilli == 0 || byDay < byClock+MaxDrift {
		return byClock
	}
	return byDay
}

// elapsedSince is [Elapsed] from a clock value until now.
func (s *State) elapsedSince(c Clock) time.Duration {
	return Elapsed(time.Duration(s.clock-c), s.UnixMilliAt(c), s.UnixMilliAt(s.clock))
}

// heldFor is [Elapsed] from a grant until now.
func (s *State) heldFor(g *Grant) time.Duration {
	return Elapsed(time.Duration(s.clock-g.Since), s.calendar.GrantedUnixMilli(g), s.UnixMilliAt(s.clock))
}

// closeEra returns the calendar's eras, followed by the one that ends now.
func (t *step) closeEra() []era {
	old := t.calendar
	if t.version < RenewalVersion || old.currentZero() == 0 {
		return nil
	}
	eras := slices.Concat(old.eras, []era{{zero: old.zero, until: t.clock, lastNumber: t.LastNumber()}})
	before := uint64(0)
	for i := 0; i < len(eras) && len(eras) > erasKept; {
		if t.holdsGrantIn(before, eras[i].lastNumber) {
			before = eras[i].lastNumber
			i++
		} else {
			eras = slices.Delete(eras, i, i+1)
		}
	}
	return eras
}

// holdsGrantIn reports whether a grant is held whose number is above after, and at most last.
func (s *State) holdsGrantIn(after, last uint64) (found bool) {
	ascendTable(s.grants, grantEntry{key: after + 1}, func(e grantEntry) bool {
		found = e.key <= last
		return false
	})
	return found
}

// calendar writes or reads the state's calendar.
func (x *codec) calendar(s *State) {
	var c Calendar
	if s.calendar != nil {
		c = *s.calendar
	}
	x.signed(&c.zero)
	if x.format >= RenewalVersion {
		x.eras(s, &c)
	}
	if !x.writing {
		s.calendar = &c
	}
}

func (x *codec) eras(s *State, c *Calendar) {
	n := x.count(len(c.eras), math.MaxInt32, "eras")
	var previous era
	for i := 0; i < n && x.err == nil; i++ {
		var e era
		if x.writing {
			e = c.eras[i]
		}
		x.signed(&e.zero)
		x.clock(&e.until, "era's end")
		x.below(&e.lastNumber, s.LastNumber(), "era's last number")
		if !x.reading() {
			continue
		}
		if e.until < previous.until || e.until > s.clock || e.lastNumber < previous.lastNumber {
			x.corrupt("eras are not in order")
		}
		c.eras = append(c.eras, e)
		previous = e
	}
}
