package acquisition

import (
	"fmt"

	"holdfast/internal/base/calendar"
	"holdfast/internal/client/scheduled"
)

// A Schedule is the calendar of --schedule, with the occurrence that this start belongs to.
type Schedule struct {
	scheduled.Claim // for its Delay, see [Acquisition.SpreadStart]

	Late bool // the start is not in the minute of the occurrence

	// The Starts of one host know of each other through these.
	Fingerprint Fingerprint
	Starts      StartLog
	TryTurn     func(group string) (end func())
}

// NewSchedule returns the schedule of a start on this host.
func NewSchedule(start scheduled.Start, late bool) *Schedule {
	return &Schedule{Claim: scheduled.Claim{Start: start}, Late: late, Starts: hostStartLog(), TryTurn: tryTurn}
}

// Announcement names the occurrence, which for a start by hand may be almost a whole interval old.
func (s *Schedule) Announcement() string {
	const layout = "2006-01-02 15:04 MST"
	o, zone := s.Occurrence, s.Calendar.Location()
	return fmt.Sprintf("running the occurrence of %s (key %s); the next is at %s", o.At.In(zone).Format(layout), o.Key(), o.Next.In(zone).Format(layout))
}

// DescribeCalendar names a schedule with its zone.
func DescribeCalendar(c *calendar.Calendar) string {
	return fmt.Sprintf("%s in %s", c.Expressions(), c.Zone())
}
