package service

import (
	"fmt"
	"testing"
	"time"

	"holdfast/internal/state/core"
	"holdfast/internal/state/policy"
)

// jobLog applies commands to a state at chosen times of day.
type jobLog struct {
	*core.State
	t          testing.TB
	start, now time.Time
}

func newJobLog(t testing.TB, start time.Time) *jobLog {
	l := &jobLog{core.New(core.Config{Version: core.NewestVersion()}), t, start, start}
	l.do(core.SetTime{UnixMilli: start.UnixMilli()})
	l.do(core.Open{ID: 1, SecretHash: [32]byte{1}, TTL: time.Hour})
	return l
}

func (l *jobLog) clock() core.Clock { return core.Clock(l.now.Sub(l.start)) }

func (l *jobLog) do(c core.Command) core.Result {
	a, err := l.Apply(core.Entry{Index: l.Index() + 1, Header: core.Header{Clock: l.clock()}, Commands: []core.Command{c}})
	if err != nil || a.Results[0].Refusal != nil {
		l.t.Fatalf("%+v: %+v, %v", c, a.Results, err)
	}
	return a.Results[0]
}

func (l *jobLog) begin(lock string) uint64 {
	return l.do(core.Acquire{Session: 1, Request: core.Request{N: l.Index()}, Lock: lock, OnceFor: fmt.Sprint(l.Index()), Remember: core.DefaultRemember}).Grant.Number
}

func (l *jobLog) run(lock string, failed bool) {
	l.do(core.Release{Session: 1, Grant: l.begin(lock), Failed: failed})
}

// An inferred schedule alerted every weekend, and never for a monthly job. Here, a scheduler
// without the cron library starts three jobs for each calendar: one stays healthy, one
// stops, and one hangs on its second run. A fourth never runs.
func TestDeclaredJobsOver400Days(t *testing.T) {
	for cron, due := range map[string]func(time.Time) bool{
		"0 * * * 1-5": func(t time.Time) bool { return t.Weekday()%6 != 0 },
		"0 2 * * *":   func(t time.Time) bool { return t.Hour() == 2 && t.Add(-time.Hour).Hour() != 2 },
		"0 3 * * 0":   func(t time.Time) bool { return t.Hour() == 3 && t.Weekday() == time.Sunday },
		"@monthly":    func(t time.Time) bool { return t.Hour() == 0 && t.Day() == 1 },
		"0 6 1 */3 *": func(t time.Time) bool { return t.Hour() == 6 && t.Day() == 1 && t.Month()%3 == 1 },
	} {
		t.Run(cron, func(t *testing.T) { followCalendar(t, cron, due) })
	}
}

func followCalendar(t *testing.T, cron string, due func(time.Time) bool) {
	const grace = 20 * time.Minute
	berlin, _ := time.LoadLocation("Europe/Berlin")
	l, runs, missed := newJobLog(t, time.Date(2027, 1, 5, 0, 0, 0, 0, berlin)), 0, map[string]bool{}
	want := func(at time.Time) {
		jobs := surveyJobs(l.State, at, policy.Unrestricted, 1).Declared
		for _, j := range jobs[:4:len(jobs)] {
			if j.Overdue != missed[j.Lock] {
				t.Fatalf("at %v, %s has overdue=%v and the deadline %v", at, j.Lock, j.Overdue, j.Deadline)
			}
		}
	}
	for hour := range 400 * 24 {
		if hour%100 == 0 { // each deployment declares them again
			for _, lock := range []string{"healthy", "stops", "hangs", "never"} {
				l.do(core.SetJob{Lock: lock, Schedule: core.Schedule{Cron: cron, TimeZone: berlin.String(), Grace: grace}})
			}
		}
		at := l.start.Add(time.Duration(hour+1) * time.Hour)
		l.now = at.Add(-2 * time.Second) // the scheduler's clock is ahead
		l.do(core.ForgetRuns{Until: l.clock()})
		want(at.Add(grace))
		if !due(at) {
			continue
		}
		runs++
		missed["never"], missed["hangs"], missed["stops"] = true, runs > 1, hour > 200*24
		for _, lock := range []string{"healthy", "stops", "hangs"} {
			if !missed[lock] {
				l.run(lock, false)
			}
		}
		if runs == 2 {
			l.begin("hangs")
		}
		want(at.Add(grace + time.Second))
	}
	l.now = l.now.Add(2 * time.Second)
	l.run("stops", false)
	l.do(core.RetireJob{Lock: "hangs"})
	if r := surveyJobs(l.State, l.now, policy.Unrestricted, 1); r.Overdue != 1 {
		t.Errorf("%d jobs are overdue after a success and a retirement", r.Overdue)
	}
}

// A lock for each order pushed the real jobs out of the metrics.
func TestOrdersDoNotDisplaceJobs(t *testing.T) {
	l := newJobLog(t, time.Now())
	l.do(core.SetJob{Lock: "declared", Schedule: core.Schedule{Every: time.Hour}})
	for i := range 3 {
		l.now = l.now.Add(time.Minute)
		l.run("backfill", i == 0)
		l.run("late", false)
	}
	for i := range 200 {
		l.run(fmt.Sprint("order/", i), i%2 == 0)
	}
	r := surveyJobs(l.State, l.now.Add(10*time.Minute), policy.Unrestricted, 2)
	got := fmt.Sprintln(r.Total, r.Healthy, r.Failed, r.WithFailedKeys, r.Overdue, r.Declared[0].Lock, r.Undeclared[0].Lock, r.Undeclared[1].Lock)
	if want := "203 101 100 101 2 declared backfill late\n"; got != want {
		t.Errorf("got %swant %s", got, want)
	}
}
