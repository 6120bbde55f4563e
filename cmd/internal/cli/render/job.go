package render

import (
	"fmt"
	"strings"
	"time"

	"holdfast/cmd/internal/cli/output"
	"holdfast/engine/cluster"
)

// JobJSON is the JSON form of a job.
type JobJSON struct {
	Name           string    `json:"name"`
	Declared       bool      `json:"declared"` // otherwise deadline and overdue are estimates
	Schedule       string    `json:"schedule,omitempty"`
	TimeZone       string    `json:"time_zone,omitempty"`
	EveryMS        int64     `json:"every_ms,omitempty"`
	GraceMS        int64     `json:"grace_ms,omitempty"`
	AutomaticGrace bool      `json:"automatic_grace,omitempty"`
	Failures       string    `json:"failures,omitempty"`
	Retired        bool      `json:"retired"`
	Running        bool      `json:"running"`
	Overdue        bool      `json:"overdue"`
	Missed         time.Time `json:"missed,omitzero"` // a recent occurrence that got no run
	NextDue        time.Time `json:"next_due,omitzero"`
	Deadline       time.Time `json:"deadline,omitzero"`
	Succeeded      time.Time `json:"succeeded,omitzero"`
	LastRun        *RunJSON  `json:"last_run"`
	FailedKeyCount int       `json:"failed_key_count"`
	FailedKeys     []RunJSON `json:"failed_keys"` // the newest ones
}

// ToJobJSON converts a job.
func ToJobJSON(j *cluster.Job) JobJSON {
	out := JobJSON{
		Name: j.Name, Declared: j.Schedule != nil, Retired: j.Retired, Running: j.Running, Overdue: j.Overdue, Missed: j.Missed,
		NextDue: j.NextDue, Deadline: j.Deadline, Succeeded: j.Succeeded, FailedKeyCount: j.FailedKeyCount, FailedKeys: []RunJSON{},
	}
	if s := j.Schedule; s != nil {
		out.Schedule, out.TimeZone, out.EveryMS, out.GraceMS = s.Cron, s.TimeZone, output.Millis(s.Every), output.Millis(s.Grace)
		out.AutomaticGrace, out.Failures = s.AutomaticGrace, s.Failures
	}
	if j.LastRun != nil {
		out.LastRun = new(ToRunJSON(*j.LastRun))
	}
	for _, r := range j.FailedKeys {
		out.FailedKeys = append(out.FailedKeys, ToRunJSON(r))
	}
	return out
}

// JobState summarizes a job in a word or a few.
func JobState(j *cluster.Job) string {
	var states []string
	add := func(state string, applies bool) {
		if applies {
			states = append(states, state)
		}
	}
	add("overdue", j.Overdue)
	add("failed", j.FailedKeyCount > 0)
	add("missed", !j.Missed.IsZero())
	add("running", j.Running)
	add("retired", j.Retired)
	add("never run", len(states) == 0 && NeverRan(j))
	add("ok", len(states) == 0)
	return strings.Join(states, ",")
}

// NeverRan reports whether a job has had no run with a key, as far as the service remembers.
func NeverRan(j *cluster.Job) bool { return j.LastRun == nil && j.Succeeded.IsZero() && !j.Running }

// OverdueNote explains why a job may be overdue although its lock is in use. It is empty for other jobs.
func OverdueNote(j *cluster.Job) string {
	switch {
	case !j.Overdue || j.Running:
		return ""
	case NeverRan(j):
		return "it has had no run with --schedule or --once-for, and other uses of its lock do not count"
	}
	return "only runs with --schedule or --once-for count"
}

// GraceFlag returns the value of --grace that keeps the grace of a schedule.
func GraceFlag(s *cluster.Schedule) string {
	if s.Grace == 0 {
		return "auto"
	}
	return wholeUnits(s.Grace)
}

// ScheduleText describes a schedule, which may be nil.
func ScheduleText(s *cluster.Schedule) string {
	if s == nil {
		return "not declared"
	}
	text := "every " + wholeUnits(s.Every)
	if s.Cron != "" {
		text = output.Printable(s.Cron + " in " + s.TimeZone)
	}
	if s.Grace > 0 || s.AutomaticGrace {
		text += ", grace " + GraceFlag(s)
	}
	if s.Failures != "" {
		text += ", failures " + output.Printable(s.Failures)
	}
	return text
}

// wholeUnits writes 4h instead of 4h0m0s.
func wholeUnits(d time.Duration) string {
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.String())
}

// DueTime formats a time of a schedule in that schedule's zone.
func DueTime(t time.Time) string { return t.Format("Mon " + time.DateTime + " -07:00") }

// DeclareAdvice is the command that replaces an estimate.
const DeclareAdvice = "holdfast job set NAME --schedule CRON --time-zone ZONE"

// PrintJob shows a job's schedule and failed keys.
func PrintJob(p *output.Page, j *cluster.Job) {
	p.Line("job state", JobState(j))
	if note := OverdueNote(j); note != "" {
		p.Line("  note", note)
	}
	if !j.Missed.IsZero() {
		p.Line("missed", DueTime(j.Missed)+" got no run")
	}
	if j.Schedule != nil {
		p.Line("schedule", ScheduleText(j.Schedule))
	} else if !j.Retired {
		p.Line("schedule", "not declared; use "+DeclareAdvice)
	}
	if !j.NextDue.IsZero() {
		p.Line("next due", DueTime(j.NextDue))
		p.Line("deadline", DueTime(j.Deadline))
	} else if !j.Deadline.IsZero() {
		p.Line("deadline", DueTime(j.Deadline)+" (estimate)")
	}
	if j.FailedKeyCount > 0 {
		p.Line("failed keys", fmt.Sprintf("%d; repeat them with --retry-failed, or use holdfast job dismiss", j.FailedKeyCount))
	}
	for _, r := range j.FailedKeys {
		p.Line("  key", RunText(r))
	}
	if rest := j.FailedKeyCount - len(j.FailedKeys); rest > 0 {
		p.Line("  …", fmt.Sprintf("and %d more", rest))
	}
}
