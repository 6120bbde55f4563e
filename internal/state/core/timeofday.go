package core

import "time"

// SetTime says what time of day the clock of its entry stands for. That clock stops while
// the service is down or paused, so the leader adds this command whenever the two have
// moved apart. Only records use the time of day; no grant or expiry depends on it.
type SetTime struct{ UnixMilli int64 }

func (SetTime) command() {}

func (t *step) setTime(c SetTime) Result {
	t.calendar = &Calendar{zero: c.UnixMilli - time.Duration(t.clock).Milliseconds(), eras: t.closeEra()}
	return Result{Status: Done}
}

// UnixMilliAt is [Calendar.UnixMilliAt] of the state's calendar.
func (s *State) UnixMilliAt(c Clock) int64 { return s.calendar.UnixMilliAt(c) }

// EndedUnixMilli returns the time of day at which an ended run ended.
func (r *Run) EndedUnixMilli() int64 {
	return r.StartedUnixMilli + time.Duration(r.Ended-r.Started).Milliseconds() + r.pausedMillis
}

// stampEnd records that r ends now.
func (s *State) stampEnd(r *Run) {
	r.Ended = s.clock
	if now := s.UnixMilliAt(s.clock); now != 0 {
		r.pausedMillis = max(now-r.EndedUnixMilli(), 0)
	}
}
