// Package calendar computes the occurrences of a cron schedule in a time zone.
//
// Schedulers disagree about changes of summer time and about some day fields. A calendar
// has only the occurrences that both cron and Kubernetes start, so that a healthy job is
// never overdue under either.
package calendar

import (
	"fmt"
	"path"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // the container image has no zone files

	cron "github.com/netresearch/go-cron"
)

// parser reads what Kubernetes reads. Beside a day field such as */2 it follows cron, which
// wants both day fields to match.
var parser = cron.MustNewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor | cron.RobfigCompat | cron.StepWildcard)

// Calendar is a parsed schedule.
type Calendar struct {
	fields    cron.Schedule // evaluated in UTC, which stands for the local time
	zone      *time.Location
	everyHour bool // it also occurs in an hour that is repeated
}

// Parse reads five cron fields or a name such as @daily.
func Parse(expression, zone string) (*Calendar, error) {
	location, err := loadZone(zone)
	if err != nil {
		return nil, err
	}
	fields := strings.Fields(expression)
	named := len(fields) == 1 && fields[0][0] == '@'
	if !named && len(fields) != 5 {
		return nil, fmt.Errorf("schedule %q: want five fields (minute, hour, day, month, weekday) or a name such as @daily", expression)
	}
	parsed, err := parser.Parse("TZ=UTC " + expression)
	if _, periodic := parsed.(*cron.SpecSchedule); err != nil || !periodic {
		return nil, fmt.Errorf("schedule %q: %s", expression, mistake(fields))
	}
	return &Calendar{parsed, location, expression == "@hourly" || !named && fields[1][0] == '*'}, nil
}

// mistake names the field that the parser refuses. Its own errors are for programmers.
func mistake(fields []string) string {
	if len(fields) == 1 {
		return "want @hourly, @daily, @weekly, @monthly, @yearly or five fields"
	}
	for i, want := range []string{"minute (0-59)", "hour (0-23)", "day (1-31)", "month (1-12 or jan-dec)", "weekday (0-7 or sun-sat)"} {
		alone := strings.Fields("* * * * *")
		alone[i] = fields[i]
		if _, err := parser.Parse("TZ=UTC " + strings.Join(alone, " ")); err != nil {
			return fmt.Sprintf("%q is not a valid %s, or a list, range or step of them", fields[i], want)
		}
	}
	return "its fields cannot be combined"
}

// zones caches by name. Only valid names enter it, so the database bounds its size.
var zones sync.Map

func loadZone(name string) (*time.Location, error) {
	if zone, ok := zones.Load(name); ok {
		return zone.(*time.Location), nil
	}
	zone, err := time.LoadLocation(name)
	if err != nil || name == "Local" || name == "localtime" || name != path.Clean(name) { // members can differ in their local zones
		return nil, fmt.Errorf("unknown time zone %q: want a name such as Europe/Berlin or UTC", name)
	}
	zones.Store(name, zone)
	return zone, nil
}

// Next returns the first occurrence after t, or the zero time if five years have none.
func (c *Calendar) Next(t time.Time) time.Time {
	// Each round searches a span with one offset from UTC.
	from := t.Truncate(time.Second).Add(time.Second).In(c.zone)
	for limit := t.AddDate(5, 0, 0); from.Before(limit); {
		start, end := from.ZoneBounds()
		if !end.IsZero() && !end.After(from) {
			end = from.Add(time.Hour) // ZoneBounds can omit the last day of a leap year
		}
		offset := offsetAt(from)
		if repeated := start.Add(offsetAt(start.Add(-time.Second)) - offset); !c.everyHour && from.Before(repeated) {
			from = repeated
		}
		local := c.fields.Next(from.UTC().Add(offset - time.Second))
		if local.IsZero() {
			break
		}
		if next := local.Add(-offset); end.IsZero() || next.Before(end) {
			return next.In(c.zone)
		}
		from = end
	}
	return time.Time{}
}

func offsetAt(t time.Time) time.Duration {
	_, seconds := t.Zone()
	return time.Duration(seconds) * time.Second
}
