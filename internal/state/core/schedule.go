package core

import (
	"time"

	"holdfast/internal/base/jobtime"
	"holdfast/internal/state/policy"
)

// SchedulesVersion is the cluster version that adds declared schedules, failures to start,
// dismissals, earlier attempts, [ClearRuns] and [SetTime].
const SchedulesVersion = 9

// maxSchedules bounds the work and the series of a scrape.
const maxSchedules = 10_000

// Schedule says when a job must succeed. The state only stores it, because its meaning
// depends on a time zone database, which can differ between members.
type Schedule struct {
	Cron, TimeZone string
	Every, Grace   time.Duration
}

func (c Schedule) declared() bool { return c != Schedule{} }

func (c Schedule) fits() bool {
	return (c.Cron == "") != (c.Every == 0) && textFits(c.Cron) && textFits(c.TimeZone) && periodFits(c.Every) && periodFits(c.Grace)
}

// SetJob declares or changes the schedule of a job. Owner is charged for it.
type SetJob struct {
	Lock     string
	Schedule Schedule
	Owner    uint64
}

// DeclareJob is [SetJob] from [ConfirmVersion]. Its schedule may have several cron expressions,
// separated by semicolons, or no grace, which stands for an automatic one.
type DeclareJob struct {
	SetJob
	Failures FailureRule
	IfNew    bool // do nothing if the job is declared or retired
	Restart  bool // expect only the occurrences from now on
	// Provisional marks the declaration of a scheduler that has just started. It needs [LimitsVersion].
	Provisional bool
}

// A FailureRule says until when a job's failed keys need attention.
type FailureRule uint8

// The rules for failed keys.
const (
	FailuresByRun        FailureRule = iota // until a run with a schedule succeeds, or else per key
	FailuresPerKey                          // until that key succeeds
	FailuresUntilSuccess                    // until any key succeeds
)

func (SetJob) command() {}

// A monitor is what is stored about a job apart from its lock: it outlasts the runs, and
// never affects a grant.
type monitor struct {
	lock     string
	schedule Schedule
	owner    uint64 // of the schedule
	// since is the time of day from which a success is expected: that of the last success,
	// or else of the declaration.
	since     int64
	succeeded bool  // since is a success
	restarted int64 // see [DeclareJob.Restart]
	failures  FailureRule
	unstarted []*Run // failures to start, one for each key, oldest first; shared
	due       Clock  // when the first of them is to be forgotten; derived

	provisional bool // see [DeclareJob.Provisional]
}

func monitorLess(a, b monitor) bool { return a.lock < b.lock }

func monitorDueLess(a, b monitor) bool { return a.due < b.due || a.due == b.due && a.lock < b.lock }

func (m monitor) empty() bool { return !m.schedule.declared() && len(m.unstarted) == 0 }

func (m monitor) scheduleBytes() int64 {
	if !m.schedule.declared() {
		return 0
	}
	return int64(RecordOverhead + len(m.lock) + len(m.schedule.Cron) + len(m.schedule.TimeZone))
}

func (m monitor) usage() Usage {
	bytes := m.scheduleBytes()
	for _, r := range m.unstarted {
		bytes += r.storedBytes(m.lock)
	}
	return Usage{Snapshot: bytes, Stored: bytes}
}

// monitor returns a copy of a lock's monitor, which may be empty.
func (s *State) monitor(lock string) monitor {
	m, _ := s.monitors.Get(monitor{lock: lock})
	m.lock = lock
	return m
}

// putMonitor stores m, or deletes it if it is empty.
func (s *State) putMonitor(m monitor) {
	if old, ok := s.monitors.Delete(m); ok {
		s.dueMonitors.Delete(old)
		s.chargeMonitor(old, -1)
	}
	if m.empty() {
		return
	}
	m.due = 0
	for _, r := range m.unstarted {
		if m.due == 0 || r.ForgetAt() < m.due {
			m.due = r.ForgetAt()
		}
	}
	s.monitors.ReplaceOrInsert(m)
	s.chargeMonitor(m, 1)
	if m.due != 0 {
		s.dueMonitors.ReplaceOrInsert(m)
	}
}

func (s *State) chargeMonitor(m monitor, sign int64) {
	if m.schedule.declared() {
		s.schedules += sign
		s.charge(m.owner, sign, Account{Bytes: m.scheduleBytes()})
	}
	for _, r := range m.unstarted {
		s.charge(r.owner, sign, Account{Bytes: runBytes(m.lock, r.Key)})
	}
}

// bytesFit reports whether an identity may store so many more bytes.
func (s *State) bytesFit(owner uint64, added int64) bool {
	return owner <= policy.MaxID && (added <= 0 || !s.owner(owner).Exceeds(policy.StoredBytes, s.AccountOf(owner).Bytes+added))
}

// runScheduleCommand applies a command of [SchedulesVersion].
func (t *step) runScheduleCommand(c Command) Result {
	if t.version < SchedulesVersion {
		return refuse(ruleSchedulesVersion)
	}
	switch c := c.(type) {
	case SetJob:
		return t.declareJob(DeclareJob{SetJob: c})
	case DeclareJob:
		if t.version < ConfirmVersion {
			return refuse(ruleConfirmVersion)
		}
		c.Provisional = c.Provisional && t.version >= LimitsVersion // older formats cannot store it
		return t.declareJob(c)
	case RetireJob:
		return t.retireJob(c)
	case DismissFailures:
		return t.dismissFailures(c)
	case StartFailed:
		return t.startFailed(c)
	case ClearRuns:
		return t.clearRuns(c)
	}
	return t.setTime(c.(SetTime))
}

func (t *step) declareJob(c DeclareJob) Result {
	old := t.monitor(c.Lock)
	m := old
	m.schedule, m.owner, m.failures = c.Schedule, c.Owner, c.Failures
	m.provisional = c.Provisional
	added := m.scheduleBytes()
	if old.owner == m.owner {
		added -= old.scheduleBytes()
	}
	switch {
	case !nameFits(c.Lock):
		return refuse(ruleName)
	case !c.Schedule.fits() || c.Failures > FailuresUntilSuccess:
		return refuse(ruleSchedule)
	case c.IfNew && (old.schedule.declared() || t.IsRetired(c.Lock)):
		return Result{Status: Done, Unchanged: true}
	case !old.schedule.declared() && t.schedules >= maxSchedules:
		return refuse(ruleSchedules)
	case !t.bytesFit(c.Owner, added):
		return refuse(ruleByteQuota)
	}
	// A repeated declaration keeps its time, or each deployment would hide a stopped job.
	if !old.schedule.declared() {
		m.since = t.UnixMilliAt(t.clock)
		l, _ := t.lock(c.Lock)
		if r := l.job.lastSuccess(); r != nil && !l.job.retired {
			m.since, m.succeeded = r.EndedUnixMilli(), true
		}
		t.changeJob(c.Lock, func(j *job) { j.retired = false })
		t.retired.Delete(retiredJob(c.Lock))
	}
	if c.Restart {
		m.restarted = t.UnixMilliAt(t.clock)
	}
	t.putMonitor(m)
	same := m.schedule == old.schedule && m.owner == old.owner && m.failures == old.failures &&
		m.provisional == old.provisional
	return Result{Status: Done, Unchanged: same && !c.Restart}
}

// changeJob edits the job of a lock, if it has one. change must not remove runs.
func (t *step) changeJob(name string, change func(*job)) {
	if l, _ := t.lock(name); l.job != nil {
		j := l.editJob()
		change(j)
		t.setJob(l, j)
		t.putLock(l)
	}
}

// endsFailures reports whether r, which has just ended, settles the job's other failed keys.
func (m monitor) endsFailures(r *Run) bool {
	return r.Outcome == RunSucceeded && (m.failures == FailuresUntilSuccess || m.failures == FailuresByRun && r.Schedule != "")
}

// monitorEnd tells a job's monitor of a run that has ended.
func (t *step) monitorEnd(lock string, r *Run) {
	m := t.monitor(lock)
	if m.empty() {
		return
	}
	m.dropKey(r.Key)
	if m.endsFailures(r) {
		m.drop(func(u *Run) bool { return t.version < RenewalVersion || u.Key != r.Key+jobtime.SkippedSuffix })
	}
	if r.Outcome == RunSucceeded && m.schedule.declared() {
		m.since, m.succeeded = r.EndedUnixMilli(), true
	}
	t.putMonitor(m)
}

// checkMonitors panics unless the monitors are valid and indexed.
func (s *State) checkMonitors() {
	var schedules, due int64
	s.monitors.Ascend(func(m monitor) bool {
		must(nameFits(m.lock) && s.version >= SchedulesVersion, "job %q: bad name or cluster version", m.lock)
		if m.schedule.declared() {
			schedules++
			must(m.schedule.fits(), "job %q: bad schedule", m.lock)
		}
		for _, r := range m.unstarted {
			must(keyFits(r.Key) && rememberFits(r.Remember) && r.Outcome == RunFailed, "job %q: bad failure to start", m.lock)
		}
		if len(m.unstarted) > 0 {
			due++
			must(s.dueMonitors.Has(m), "job %q: missing from the index of failures to start", m.lock)
		}
		return true
	})
	must(schedules == s.schedules && due == int64(s.dueMonitors.Len()), "the counts of schedules or failures to start are wrong")
}
