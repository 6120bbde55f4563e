package core

import (
	"slices"
	"time"

	"holdfast/internal/base/jobtime"
	"holdfast/internal/state/tree"
)

// This file has the stored form of a lock's runs. jobs.go has the rules (B14).

// JobsVersion is the cluster version that adds runs and [Extend].
const JobsVersion = 7

// The limits of runs.
const (
	// MaxRunKey is the longest key of a run, in bytes.
	MaxRunKey = 128
	// MaxRuns is how many ended runs a lock remembers in detail. See also [MaxArchived].
	MaxRuns = 64
	// MaxSignal is the longest signal of an [Exit], in bytes.
	MaxSignal = 32
	// MinRemember is the shortest time for which a run is remembered, and [MaxPeriod]
	// the longest. DefaultRemember is for callers that were not given one.
	MinRemember     = time.Second
	DefaultRemember = jobtime.DefaultRemember
)

// RunOutcome says how far a run has got.
type RunOutcome uint8

// The outcomes of a run.
const (
	RunRunning   RunOutcome = iota + 1
	RunSucceeded            // released without a failure
	RunFailed               // released with a failure
	RunLost                 // revoked, or its session ended
)

// Run is one attempt at the work that a key names. It is never changed once stored.
type Run struct {
	Key         string
	Outcome     RunOutcome
	Attempts    uint32 // at this key, including this one
	Grant       uint64
	Session     SessionID
	Label, Host string
	Started     Clock
	Ended       Clock // 0 while it is running
	// StartedUnixMilli is the time of day, for display. No rule depends on it.
	StartedUnixMilli int64
	Remember         time.Duration
	// Exit and Cause are recorded from [ArchiveVersion].
	Exit  *Exit // nil unless the release had one
	Cause Cause // why it was lost
	// Previous and Reason are recorded from [SchedulesVersion].
	Previous *Run   // the attempt before this one, or nil
	Reason   string // why it did not start
	Schedule string // as in [RunTerms]

	owner                      uint64 // the identity that is charged for it, or 0
	pausedMillis               int64  // for how long the log's clock stopped during the run
	renewed                    Clock  // when a refusal last restarted Remember, or 0
	dismissed                  bool   // its failure needs no more attention
	unconfirmed, rememberGiven bool   // see [RunTerms]
}

// Exit says how the process of a run ended, for display. No rule depends on it.
type Exit struct {
	Code   int32
	Signal string // that it received, or ""
}

func (e *Exit) fits() bool { return e == nil || len(e.Signal) <= MaxSignal && textFits(e.Signal) }

// RunTotals counts the runs of all locks since [ArchiveVersion]. It is part of the state, so
// that a restart or a new leader neither loses nor repeats a count.
type RunTotals struct{ Succeeded, Failed, Lost, ForgottenEarly uint64 }

// RunTotals returns the counts of runs.
func (s *State) RunTotals() RunTotals { return s.runTotals }

// ForgetAt returns when an ended run is due to be forgotten.
func (r *Run) ForgetAt() Clock { return later(max(r.Ended, r.renewed), r.Remember) }

// runBytes is what a run counts against the quotas.
func runBytes(lock, key string) int64 {
	if key == "" {
		return 0
	}
	return int64(RecordOverhead + len(lock) + len(key))
}

// job is the runs of one lock, oldest first. Each key has at most one ended run. Only
// the newest can be running; the earlier attempt at its key stays until it ends, in
// case it never starts. A nil job has no runs.
type job struct {
	lock  string
	runs  []*Run
	bytes int64 // for [Usage]
	due   Clock // when the next run is to be forgotten; 0 if none is

	archived     int    // runs in the archive; their keys have no ended run above
	owner        uint64 // of the run that was archived last
	evicted      uint32 // see forgottenEarly
	evictedUntil Clock
	brokePromise bool // an evicted key was to be remembered for a time that its caller chose

	retired                    bool  // no further run is expected
	failures, archivedFailures int   // failed keys, and those of them in the archive; derived
	estimate                   int64 // see estimateDeadline; derived
}

// editJob returns a copy of the lock's job, to be changed and passed to [State.setJob]. It
// shares the slice of runs.
func (l *lock) editJob() *job {
	if l.job == nil {
		return &job{lock: l.name}
	}
	return new(*l.job)
}

func newDueJobs() tree.Tree[*job] {
	return tree.New(degree, func(a, b *job) bool { return a.due < b.due || a.due == b.due && a.lock < b.lock })
}

func (j *job) all() []*Run {
	if j == nil {
		return nil
	}
	return j.runs
}

// newest returns the newest run that matches, or nil.
func (j *job) newest(match func(*Run) bool) *Run {
	for _, r := range slices.Backward(j.all()) {
		if match(r) {
			return r
		}
	}
	return nil
}

// findRun returns the latest attempt at a key, or nil.
func (s *State) findRun(j *job, key string) *Run {
	if r := j.newest(func(r *Run) bool { return r.Key == key }); r != nil {
		return r
	}
	if a := s.archive.find(j, key); a != nil {
		return a.run()
	}
	return nil
}

// exempt returns the run that outlasts its time: the last success, while there is another run.
func (j *job) exempt() *Run {
	if len(j.runs)+j.archived == 1 {
		return nil
	}
	return j.lastSuccess()
}

func (j *job) lastSuccess() *Run {
	return j.newest(func(r *Run) bool { return r.Outcome == RunSucceeded })
}

// running returns the run of the lock's holder, or nil.
func (j *job) running() *Run {
	if len(j.all()) == 0 || j.runs[len(j.runs)-1].Outcome != RunRunning {
		return nil
	}
	return j.runs[len(j.runs)-1]
}

// ended returns the runs that have ended.
func (j *job) ended() []*Run {
	if j.running() != nil {
		return j.runs[:len(j.runs)-1]
	}
	return j.runs
}

// without returns a copy of the runs that do not match.
func (j *job) without(match func(*Run) bool) []*Run {
	return slices.DeleteFunc(slices.Clone(j.all()), match)
}

// setRuns replaces the runs of l, which the caller then puts. It keeps the slice.
func (s *State) setRuns(l *lock, runs []*Run) {
	j := l.editJob()
	j.runs = runs
	s.setJob(l, j)
}

// setJob derives the size and due time of j, and makes it the job of l, which the caller then puts.
func (s *State) setJob(l *lock, j *job) {
	s.indexJob(l.job, -1)
	if len(j.runs)+j.archived == 0 {
		l.job = nil
		return
	}
	j.bytes, j.due = 0, 0
	j.failures, j.estimate = j.archivedFailures, j.estimateDeadline()
	if len(j.runs) == 0 {
		j.bytes = recordBytes(j.lock, nil)
	}
	if j.archived > 0 {
		j.due = s.archive.firstDue(j).forgetAt
	}
	exempt := j.exempt()
	for _, r := range j.runs {
		j.bytes += r.storedBytes(j.lock)
		if r.Failing() {
			j.failures++
		}
		if at := r.ForgetAt(); r.Outcome != RunRunning && r != exempt && (j.due == 0 || at < j.due) {
			j.due = at
		}
	}
	l.job = j
	s.indexJob(j, 1)
}

func (s *State) indexJob(j *job, sign int64) {
	if j == nil {
		return
	}
	update := func(index tree.Tree[*job], belongs bool) {
		switch {
		case !belongs:
		case sign > 0:
			index.ReplaceOrInsert(j)
		default:
			index.Delete(j)
		}
	}
	update(s.jobs, true)
	update(s.dueJobs, j.due != 0)
	update(s.troubledJobs, j.troubled())
	update(s.estimates, j.estimate != 0)
	s.chargeRuns(j, sign)
	if j.running() != nil {
		s.running += sign
	}
}

func (s *State) chargeRuns(j *job, sign int64) {
	if j == nil {
		return
	}
	if len(j.runs) == 0 { // archived runs are free, but the lock that they keep is not
		s.charge(j.owner, sign, Account{Bytes: j.bytes})
	}
	var bytes int64
	for i, r := range j.runs {
		bytes += runBytes(j.lock, r.Key)
		if i+1 == len(j.runs) || j.runs[i+1].owner != r.owner { // most jobs have one owner
			s.charge(r.owner, sign, Account{Bytes: bytes})
			bytes = 0
		}
	}
}

// HasRunningJob reports whether any run is in progress.
func (s *State) HasRunningJob() bool { return s.running > 0 }

// NextForget returns when the leader must propose [ForgetRuns], if any run is due.
func (s *State) NextForget() (Clock, bool) {
	j, ok := s.dueJobs.Min()
	if m, unstarted := s.dueMonitors.Min(); unstarted && (!ok || m.due < j.due) {
		return m.due, true
	}
	if !ok {
		return 0, false
	}
	return j.due, true
}

// showRuns adds the latest attempt at each key to v, newest first and at most limit.
func (s *State) showRuns(j *job, v *LockView, limit int) {
	if j == nil {
		return
	}
	running := j.running()
	v.RunCount, v.ForgottenEarly = j.archived, j.forgottenEarly(s.clock)
	if running != nil && s.archive.find(j, running.Key) != nil {
		v.RunCount--
	}
	for _, r := range slices.Backward(j.all()) {
		if running != nil && r != running && r.Key == running.Key {
			continue
		}
		if v.RunCount++; len(v.Runs) < limit {
			v.Runs = append(v.Runs, r)
		}
	}
	v.LastSuccess = j.lastSuccess()
}

// JobView is what monitoring needs of a lock that has runs. The runs are shared and read only.
type JobView struct {
	Lock           string
	Ended          []*Run // at most [MaxRuns], oldest first
	LastSuccess    *Run
	ForgottenEarly uint32
}

// EachJob calls fn for the locks that have runs until it returns false. Other locks cost it nothing.
func (s *State) EachJob(fn func(JobView) bool) {
	s.jobs.Descend(func(j *job) bool {
		return fn(JobView{j.lock, j.ended(), j.lastSuccess(), j.forgottenEarly(s.clock)})
	})
}

func keyFits(key string) bool { return len(key) <= MaxRunKey && nameFits(key) }

func rememberFits(d time.Duration) bool { return d >= MinRemember && d <= MaxPeriod }

// checkJobs panics unless the runs and their indexes agree with the locks and queues.
func (s *State) checkJobs() {
	jobs, due, waits, archived := 0, 0, 0, 0
	var running int64
	s.eachLock("", func(l *lock) bool {
		if j := l.job; j != nil {
			s.checkRuns(l)
			archived += j.archived
			if j.running() != nil {
				running++
			}
			must(s.troubledJobs.Has(j) == j.troubled() && s.estimates.Has(j) == (j.estimate != 0), "lock %q: wrong in the indexes of unhealthy jobs", l.name)
			listed, _ := s.jobs.Get(j)
			must(listed == j, "lock %q: missing from the index of jobs", l.name)
			if jobs++; j.due != 0 {
				indexed, _ := s.dueJobs.Get(j)
				must(indexed == j, "lock %q: missing from the index of runs", l.name)
				due++
			}
		}
		return true
	})
	s.waits.Ascend(func(w *wait) bool {
		if o := w.occurrence; o != nil {
			waits++
			l := s.mustLock(w.lock)
			r := s.findRun(l.job, o.key)
			must(keyFits(o.key) && rememberFits(o.remember) && textFits(o.Schedule) && !w.shared && l.limit == 1 && w.oncePer == 0, "lock %q: a waiter has bad once-for terms", w.lock)
			must(r == nil || !r.blocks(o), "invariant 10: lock %q: a request waits for a key that has run", w.lock)
			must(s.waitsByKey.Has(w), "lock %q: a waiter is missing from the index of keys", w.lock)
		}
		return true
	})
	must(archived == s.archive.byKey.Len() && archived == s.archive.byDue.Len(), "the archive has a run without a lock")
	must(jobs == s.jobs.Len() && due == s.dueJobs.Len() && waits == s.waitsByKey.Len(), "an index of runs has an extra entry")
	must(running == s.running, "%d runs are in progress, but %d are counted", running, s.running)
	must(jobs+waits == 0 || s.version >= JobsVersion, "runs at cluster version %d", s.version)
}

func (s *State) checkRuns(l *lock) {
	ended, last := map[string]bool{}, uint64(0)
	for _, r := range l.job.runs {
		must(keyFits(r.Key) && textFits(r.Label) && textFits(r.Host) && rememberFits(r.Remember) && r.Outcome != 0 && r.Attempts > 0 && r.Exit.fits(), "lock %q: bad run of grant %d", l.name, r.Grant)
		must(r.Grant > last && r.Grant <= s.LastNumber(), "lock %q: runs are not in order", l.name)
		_, held := s.grant(r.Grant)
		if last = r.Grant; r.Outcome == RunRunning {
			must(r == l.job.running() && l.holders == 1 && l.first != nil && l.first.Number == r.Grant, "invariant 10: lock %q: the run of grant %d does not hold it alone", l.name, r.Grant)
			continue
		}
		must(!held && !r.unconfirmed && !ended[r.Key] && r.Ended >= r.Started, "invariant 10: lock %q: bad end of the run of grant %d", l.name, r.Grant)
		ended[r.Key] = true
	}
	must(len(ended) <= MaxRuns, "lock %q: %d runs are too many", l.name, len(ended))
	s.checkArchive(l.job, ended)
}
