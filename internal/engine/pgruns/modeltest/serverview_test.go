//go:build integration

package modeltest

import (
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/state/core"
	"holdfast/internal/state/jobhealth"
)

var (
	revokeCauses = map[core.RevokeCause]string{core.ByOperator: "operator", core.ByMaxHold: "max-hold"}
	lossCauses   = map[core.Cause]string{core.CauseExpired: "expired", core.CauseEnded: "ended", core.CauseOperator: "operator", core.CauseMaxHold: "max-hold"}
	outcomes     = map[core.RunOutcome]string{core.RunRunning: "running", core.RunSucceeded: "succeeded", core.RunFailed: "failed", core.RunLost: "lost"}
)

// run translates a run, which may be nil.
func (s *server) run(r *core.Run) *driver.Run {
	if r == nil {
		return nil
	}
	run := &driver.Run{
		Key: r.Key, Outcome: outcomes[r.Outcome], Attempts: int(r.Attempts), Grant: r.Grant, Label: r.Label, Host: r.Host,
		Cause: lossCauses[r.Cause], Schedule: r.Schedule, Previous: s.run(r.Previous),
		StartedAgo: time.Duration(s.now - r.Started), EndedAgo: time.Duration(s.now - r.Ended), ForgetIn: time.Duration(r.ForgetAt() - s.now),
	}
	if r.NotStarted() {
		run.Outcome = "not-started"
	}
	if r.Exit != nil {
		run.Exit = &driver.Exit{Code: int(r.Exit.Code)}
	}
	return run
}

func (s *server) runs(list []*core.Run) (translated []driver.Run) {
	for _, r := range list {
		translated = append(translated, *s.run(r))
	}
	return translated
}

func (s *server) view(lock string) lockView {
	l, _ := s.state.Lock(lock, len(s.clients.calls))
	v := lockView{limit: l.Limit, runs: s.runs(l.Runs), keyCount: l.RunCount, lastSuccess: s.run(l.LastSuccess)}
	for _, h := range l.Holders {
		v.holders = append(v.holders, holderView{h.Number, h.Generation, h.Slot, h.Shared, time.Duration(s.now - h.Since), revokeCauses[h.Cause]})
	}
	for _, w := range l.Queue {
		v.queue = append(v.queue, requestID{int(w.Session), w.Request.Lane, w.Request.N})
	}
	if j, isJob := s.state.Job(lock); isJob {
		v.job = &jobView{
			schedule: describeSchedule(j.Schedule), rule: jobhealth.FailureRuleNames[j.FailureRule],
			sinceAgo:  time.Duration(s.state.UnixMilliAt(s.now)-j.ExpectedSince) * time.Millisecond,
			succeeded: j.SucceededAt == j.ExpectedSince, retired: s.state.IsRetired(lock), running: j.Running,
			lastRun: s.run(j.LastRun), failedCount: j.FailedKeys, failed: s.runs(s.state.Failures(lock, len(keys))),
		}
	}
	return v
}

func describeSchedule(s core.Schedule) string {
	return join(s.Cron, s.TimeZone, when(s.Every > 0, "every "+s.Every.String()))
}
