package scheduled

import (
	"cmp"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/base/calendar"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/testutil"
)

func TestRemedyForAnotherDeclaration(t *testing.T) {
	now := time.Date(2027, 3, 14, 0, 0, 0, 0, time.UTC) // a Sunday
	weekly := testutil.Must(calendar.Parse("@weekly", "UTC"))(t)
	key := weekly.Occurrence(now).Key()
	named := map[string]driver.Run{
		"nightly":       {Schedule: "TZ=UTC 0 0 * * *", Host: "other"},
		"nightly-here":  {Schedule: "TZ=Etc/UTC @daily", Host: "here"},
		"nightly-now":   {Schedule: "TZ=UTC @daily", Host: "other", Key: key, Outcome: driver.RunRunning},
		"in-Tokyo":      {Schedule: "TZ=Asia/Tokyo @daily", Host: "here"},
		"two-lines":     {Schedule: "TZ=UTC @daily; @weekly", Host: "here"},
		"weekly":        {Schedule: weekly.String(), Host: "here"},
		"weekly-now":    {Schedule: weekly.String(), Host: "other", Key: key, Outcome: driver.RunRunning},
		"weekly-done":   {Schedule: weekly.String(), Host: "here", Key: key, Outcome: driver.RunSucceeded},
		"with-once-for": {Host: "here"},
	}
	automatic := &driver.Declaration{Cron: "@daily", TimeZone: "UTC", AutomaticGrace: true}
	provisional := &driver.Declaration{Cron: "@weekly; @daily", AutomaticGrace: true, Provisional: true}
	for name, c := range map[string]struct {
		runs     string // the newest first
		declared *driver.Declaration
		granted  bool
		want     Remedy
	}{
		"edited on this host":        {runs: "nightly-here", want: ReplaceIfGranted},
		"after a backfill":           {runs: "with-once-for nightly-here", granted: true, want: ReplaceNow},
		"a line was removed":         {runs: "two-lines", declared: &driver.Declaration{Cron: "@weekly; @daily", AutomaticGrace: true}, granted: true, want: ReplaceNow},
		"a line has fewer schedules": {runs: "weekly-now two-lines weekly", declared: &driver.Declaration{Cron: "@weekly; @daily", AutomaticGrace: true}, granted: true, want: ReportDifference},
		"edited on all hosts":        {runs: "nightly", want: ReplaceIfGranted},
		"another edited host runs":   {runs: "weekly-now nightly-here", want: ReplaceIfGranted},
		"this host runs":             {runs: "weekly-now nightly", granted: true, want: ReplaceNow},
		"alternating":                {runs: "nightly-here weekly", want: ReplaceIfGranted},
		"alternating, and runs":      {runs: "weekly-now nightly-here weekly", granted: true, want: ReplaceNow},
		"an unedited host runs":      {runs: "nightly-now nightly", want: ReportDifference},
		"no run yet":                 {runs: "with-once-for", granted: true, want: ReportDifference},
		"the operator's schedule":    {runs: "weekly-now weekly nightly", granted: true, want: ReportDifference},
		"the operator has undone it": {runs: "weekly-done nightly-here", want: ReportDifference},
		"the operator's zone":        {runs: "in-Tokyo", want: ReportDifference},
		"the operator's grace":       {runs: "nightly-here", declared: &driver.Declaration{Cron: "@daily", Grace: time.Hour}, want: ReportDifference},
		"the operator's rule":        {runs: "nightly-here", declared: &driver.Declaration{Cron: "@daily", AutomaticGrace: true, Failures: "per-key"}, want: ReportDifference},
		"a scheduler's":              {declared: provisional, want: ReplaceIfGranted},
		"an abandoned rollout":       {runs: "weekly", declared: provisional, granted: true, want: ReplaceNow},
		"the operator's interval":    {runs: "nightly-here", declared: &driver.Declaration{Every: time.Hour}, want: ReportDifference},
	} {
		own := Start{Calendar: weekly, Occurrence: weekly.Occurrence(now)}
		var newest []driver.Run
		for run := range strings.FieldsSeq(c.runs) {
			newest = append(newest, named[run])
		}
		if got := own.Remedy(*cmp.Or(c.declared, automatic), newest, c.granted, now); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// declaredJob is a service with one job, which is declared already.
type declaredJob struct {
	driver.Jobs
	job       driver.Job
	restarted bool
}

func (j *declaredJob) EnsureJob(context.Context, string, driver.Declaration, string) (driver.Job, error) {
	return j.job, nil
}

func (j *declaredJob) ReplaceJob(_ context.Context, _ string, d driver.Declaration, _ string, restart bool) error {
	j.job.Schedule, j.restarted = &d, restart
	return nil
}

// An edit must not make a healthy job overdue. Nor may a deployment hide that a job has stopped.
func TestAnnounceRestartsOnlyAJobThatIsNotOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		edited := Start{Calendar: testutil.Must(calendar.Parse("0 3 * * *", "UTC"))(t)}
		for idle, want := range map[time.Duration]bool{time.Hour: true, 7 * 24 * time.Hour: false} {
			old := &driver.Declaration{Cron: "0 2 * * *", TimeZone: "UTC", AutomaticGrace: true}
			service := &declaredJob{job: driver.Job{Schedule: old, ExpectedAfterMs: time.Now().Add(-idle).UnixMilli()}}
			replaced := testutil.Must(edited.Announce(t.Context(), service, "nightly", "ann"))(t)
			if replaced != old || service.job.Schedule.Cron != "0 3 * * *" || service.restarted != want {
				t.Errorf("after %v without a run: %+v has replaced %+v with restart %t, want %t",
					idle, service.job.Schedule, replaced, service.restarted, want)
			}
		}
	})
}
