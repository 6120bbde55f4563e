package jobhealth

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"holdfast/internal/base/calendar"
	"holdfast/internal/state/core"
)

// FailureRuleNames are the names of the rules for failed keys in requests and responses.
var FailureRuleNames = []string{core.FailuresByRun: "", core.FailuresPerKey: "per-key", core.FailuresUntilSuccess: "until-success"}

// Request asks to declare a job.
type Request struct {
	Lock, By string
	core.Schedule
	AutomaticGrace bool
	Failures       string
	Provisional    bool // counts only if a run could have made the declaration
}

// Command validates the request, and returns it in its stored form with its next three occurrences.
func (r Request) Command(now time.Time) (cmd core.DeclareJob, upcoming []time.Time, err error) {
	s := r.Schedule
	s.Cron = strings.TrimSpace(s.Cron)
	if err := cmp.Or(core.ValidateLockName(r.Lock), parseEvery(&s)); err != nil {
		return cmd, nil, err
	}
	failures := slices.Index(FailureRuleNames, r.Failures)
	err = cmp.Or(
		require((s.Cron == "") != (s.Every == 0), "a job needs either a cron schedule or an interval"),
		require(s.Cron != "" || s.TimeZone == "", "an interval has no time zone"),
		require(s.Cron != "" || s.Every >= time.Second && s.Every <= core.MaxPeriod, "the interval is %v: want 1s to 400 days", s.Every),
		require(!r.AutomaticGrace || s.Cron != "" && s.Grace == 0, "an automatic grace needs a cron schedule, and excludes grace_ms"),
		require(s.Cron == "" || s.Grace >= time.Second || r.AutomaticGrace, "a cron schedule needs a grace of at least 1s, in which the job can run"),
		require(failures >= 0, "failures is %.64q: want per-key or until-success", r.Failures),
		checkText("schedule", strings.Join(strings.Fields(s.Cron), " ")), checkText("time_zone", strings.TrimSpace(s.TimeZone)),
		require(s.Grace >= 0 && s.Grace <= core.MaxPeriod, "grace_ms is %d: want 0 … %d", s.Grace.Milliseconds(), core.MaxPeriod.Milliseconds()),
	)
	if err == nil && s.Cron != "" {
		upcoming, err = parseCron(&s, now)
	}
	cmd = core.DeclareJob{SetJob: core.SetJob{Lock: r.Lock, Schedule: s}, Failures: core.FailureRule(failures)}
	cmd.Provisional = r.Provisional && r.AutomaticGrace && r.Failures == ""
	return cmd, upcoming, err
}

// parseEvery turns a schedule such as "@every 90m" into an interval. It may have a TZ= prefix.
func parseEvery(s *core.Schedule) (err error) {
	fields := strings.Fields(s.Cron)
	if len(fields) == 3 && strings.Contains(fields[0], "TZ=") {
		fields = fields[1:]
	}
	if len(fields) != 2 || fields[0] != "@every" || s.Every != 0 {
		return nil
	}
	s.Cron, s.TimeZone = "", ""
	s.Every, err = time.ParseDuration(fields[1])
	return require(err == nil, "@every %.64q: want a duration such as 90m", fields[1])
}

// parseCron gives a cron schedule its usual spelling, and returns its next three occurrences.
func parseCron(s *core.Schedule, now time.Time) (upcoming []time.Time, _ error) {
	c, err := calendar.Parse(s.Cron, s.TimeZone)
	if err == nil {
		err = c.Check(now)
	}
	if err != nil {
		return nil, err
	}
	s.Cron, s.TimeZone = c.Expressions(), c.Zone()
	for t := c.Next(now); !t.IsZero() && len(upcoming) < 3; t = c.Next(t) {
		upcoming = append(upcoming, t)
	}
	return upcoming, nil
}

// Restarts reports whether declaring s makes the job expect only the occurrences from now on.
func (j *Health) Restarts(s core.Schedule) bool {
	if !j.Declared() {
		// Its first success replaces the time of the declaration, and may have an older key.
		return j.SucceededAt == 0 || j.Retired
	}
	// A job that moves to an earlier hour has not missed today's run. One that is already
	// overdue stays so, or each deployment could hide that it has stopped.
	return !j.Overdue && (j.Schedule.Cron != s.Cron || j.Schedule.TimeZone != s.TimeZone)
}

func require(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

func checkText(field, s string) error {
	return cmp.Or(
		require(len(s) <= core.MaxLabel, "%s has %d bytes: want at most %d", field, len(s), core.MaxLabel),
		require(utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl), "%s must be UTF-8 without control characters", field),
	)
}
