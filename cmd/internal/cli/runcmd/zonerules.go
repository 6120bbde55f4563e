package runcmd

import (
	"context"
	"time"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/output"
	"holdfast/engine/cluster"
)

// checkZoneRules warns if another host seems to have other rules for the schedule's time zone. The
// hosts then compute different keys, and each runs the job. The caller holds the lock, so the many
// hosts that skip an occurrence ask nothing.
func (a *acquisition) checkZoneRules(ctx context.Context) {
	s := a.schedule
	if s == nil || s.rulesChecked {
		return
	}
	s.rulesChecked = true
	ctx, cancel := context.WithTimeout(ctx, backend.LookupTimeout)
	defer cancel()
	runs, err := a.conn.Newest(ctx, a.name)
	if err != nil {
		return // the job runs in any case, and cron would mail every message
	}
	if r := s.foreignRun(runs, a.host.now()); r != nil {
		a.stderr.Printf("warning: the previous run of job %q, on %s, had the same schedule, but its key %s is no occurrence of %s on this host\n"+
			"the hosts' time-zone rules may differ, and then each runs the job: give all of them the same tzdata, or use --time-zone UTC",
			a.name, output.Printable(r.Host), output.Printable(r.Key), describeCalendar(s.calendar))
	}
}

// foreignRun returns the previous scheduled run if it had this schedule, and a key that this host
// would never compute. runs has the newest first.
func (s *schedule) foreignRun(runs []cluster.Run, now time.Time) *cluster.Run {
	for _, r := range runs {
		if r.Schedule == "" || r.Key == s.occurrence.Key() {
			continue
		}
		due, err := time.Parse(time.RFC3339, r.Key)
		if err != nil || !s.calendar.Is(r.Schedule, "", now) || s.calendar.Occurrence(due).At.Equal(due) {
			return nil
		}
		return &r
	}
	return nil
}
