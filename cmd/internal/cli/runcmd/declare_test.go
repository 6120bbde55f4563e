package runcmd

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/calendar"
	"holdfast/internal/testkit/testutil"
)

func TestRemedyForAnotherDeclaration(t *testing.T) {
	now := time.Date(2027, 3, 14, 0, 0, 0, 0, time.UTC) // a Sunday
	weekly := testutil.Must(calendar.Parse("@weekly", "UTC"))(t)
	key := weekly.Occurrence(now).Key()
	runs := map[string]cluster.Run{
		"nightly":       {Schedule: "TZ=UTC 0 0 * * *", Host: "other"},
		"nightly-here":  {Schedule: "TZ=Etc/UTC @daily", Host: "here"},
		"nightly-now":   {Schedule: "TZ=UTC @daily", Host: "other", Key: key, Outcome: cluster.RunRunning},
		"in-Tokyo":      {Schedule: "TZ=Asia/Tokyo @daily", Host: "here"},
		"two-lines":     {Schedule: "TZ=UTC @daily; @weekly", Host: "here"},
		"weekly":        {Schedule: weekly.String(), Host: "here"},
		"weekly-now":    {Schedule: weekly.String(), Host: "other", Key: key, Outcome: cluster.RunRunning},
		"weekly-done":   {Schedule: weekly.String(), Host: "here", Key: key, Outcome: cluster.RunSucceeded},
		"with-once-for": {Host: "here"},
	}
	automatic := &cluster.Schedule{Cron: "@daily", TimeZone: "UTC", AutomaticGrace: true}
	for name, c := range map[string]struct {
		runs          string // the newest first
		declared      *cluster.Schedule
		late, granted bool
		want          remedy
	}{
		"edited on this host":        {runs: "nightly-here", want: replaceIfGranted},
		"tried by hand":              {runs: "nightly", late: true, want: replaceIfGranted},
		"after a backfill":           {runs: "with-once-for nightly-here", granted: true, want: replaceNow},
		"a line was removed":         {runs: "two-lines", declared: &cluster.Schedule{Cron: "@weekly; @daily", AutomaticGrace: true}, granted: true, want: replaceNow},
		"a line has fewer schedules": {runs: "weekly-now two-lines weekly", declared: &cluster.Schedule{Cron: "@weekly; @daily", AutomaticGrace: true}, granted: true, want: reportDifference},
		"edited on all hosts":        {runs: "nightly", want: replaceIfGranted},
		"another edited host runs":   {runs: "weekly-now nightly-here", want: replaceIfGranted},
		"this host runs":             {runs: "weekly-now nightly", granted: true, want: replaceNow},
		"alternating":                {runs: "nightly-here weekly", late: true, want: replaceIfGranted},
		"alternating, and runs":      {runs: "weekly-now nightly-here weekly", granted: true, want: replaceNow},
		"an unedited host runs":      {runs: "nightly-now nightly", want: reportDifference},
		"no run yet":                 {runs: "with-once-for", granted: true, want: reportDifference},
		"the operator's schedule":    {runs: "weekly-now weekly nightly", granted: true, want: reportDifference},
		"the operator has undone it": {runs: "weekly-done nightly-here", late: true, want: reportDifference},
		"the operator's zone":        {runs: "in-Tokyo", want: reportDifference},
		"the operator's grace":       {runs: "nightly-here", declared: &cluster.Schedule{Cron: "@daily", Grace: time.Hour}, want: reportDifference},
		"the operator's rule":        {runs: "nightly-here", declared: &cluster.Schedule{Cron: "@daily", AutomaticGrace: true, Failures: "per-key"}, want: reportDifference},
		"the operator's interval":    {runs: "nightly-here", declared: &cluster.Schedule{Every: time.Hour}, want: reportDifference},
	} {
		own := &schedule{calendar: weekly, occurrence: weekly.Occurrence(now), late: c.late}
		d := difference{declared: cmp.Or(c.declared, automatic), own: own, granted: c.granted, now: now}
		for run := range strings.FieldsSeq(c.runs) {
			d.runs = append(d.runs, runs[run])
		}
		if got := d.remedy(); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestSkippedDeclarationIsReportedAtATerminal(t *testing.T) {
	for name, c := range map[string]struct {
		job      *cluster.Job
		terminal bool
		says     string
	}{
		"at a terminal": {&cluster.Job{}, true, "was not declared"},
		"under cron":    {&cluster.Job{}, false, ""},
		"retired":       {&cluster.Job{Retired: true}, true, midnightRun},
		"declared":      {nil, true, midnightRun},
	} {
		inWorld(t, name, func(w *world) {
			w.job, w.host.atTerminal = c.job, c.terminal
			output := w.run("--schedule=@daily --time-zone=UTC", 0, c.says)
			if c.says == midnightRun && output != midnightRun {
				w.Errorf("got %q, want no warning", output)
			}
		})
	}
}
