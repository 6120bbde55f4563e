package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/google/btree"
)

// This file has the stored form of a lock's runs. jobs.go has the rules (B14).

// JobsVersion is the cluster version that adds runs and [Extend].
const JobsVersion = 7

// The limits of runs.
const (
	// MaxRunKey is the longest key of a run, in bytes.
	MaxRunKey = 128
	// MaxRuns is how many ended runs a lock remembers.
	MaxRuns = 64
	// MinRemember is the shortest time for which a run is remembered, and [MaxPeriod]
	// the longest. DefaultRemember is for callers that were not given one.
	MinRemember     = time.Second
	DefaultRemember = 45 * 24 * time.Hour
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

	owner uint64 // the identity that is charged for it, or 0
}

// ForgetAt returns when an ended run is due to be forgotten.
func (r *Run) ForgetAt() Clock { return later(r.Ended, r.Remember) }

// blocks reports whether r keeps a request for its key from running.
func (r *Run) blocks(retryFailed bool) bool { return r.Outcome == RunSucceeded || !retryFailed }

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
}

func newJob(lock string, runs []*Run) *job {
	if len(runs) == 0 {
		return nil
	}
	j := &job{lock: lock, runs: runs}
	success := j.lastSuccess()
	for _, r := range runs {
		j.bytes += runBytes(lock, r.Key) + int64(len(r.Label)+len(r.Host))
		if r.Outcome != RunRunning && (r != success || len(runs) == 1) {
			j.due = min(cmp.Or(j.due, r.ForgetAt()), r.ForgetAt())
		}
	}
	return j
}

func newDueJobs() *btree.BTreeG[*job] {
	return btree.NewG(degree, func(a, b *job) bool { return a.due < b.due || a.due == b.due && a.lock < b.lock })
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

func (j *job) find(key string) *Run { return j.newest(func(r *Run) bool { return r.Key == key }) }

func (j *job) lastSuccess() *Run {
	return j.newest(func(r *Run) bool { return r.Outcome == RunSucceeded })
}

// running returns the run of the lock's holder, or nil.
func (j *job) running() *Run {
	if j == nil || j.runs[len(j.runs)-1].Outcome != RunRunning {
		return nil
	}
	return j.runs[len(j.runs)-1]
}

// without returns a copy of the runs that do not match.
func (j *job) without(match func(*Run) bool) []*Run {
	return slices.DeleteFunc(slices.Clone(j.all()), match)
}

// setRuns replaces the runs of l, which the caller then puts. It keeps the slice.
func (s *State) setRuns(l *lock, runs []*Run) {
	s.indexJob(l.job, -1)
	l.job = newJob(l.name, runs)
	s.indexJob(l.job, 1)
}

func (s *State) indexJob(j *job, sign int64) {
	if j == nil {
		return
	}
	s.jobCount += int(sign)
	s.chargeRuns(j, sign)
	switch {
	case j.due == 0:
	case sign > 0:
		s.dueJobs.ReplaceOrInsert(j)
	default:
		s.dueJobs.Delete(j)
	}
}

func (s *State) chargeRuns(j *job, sign int64) {
	for _, r := range j.all() {
		s.charge(r.owner, sign, Account{Bytes: runBytes(j.lock, r.Key)})
	}
}

// NextForget returns when the leader must propose [ForgetRuns], if any run is due.
func (s *State) NextForget() (Clock, bool) {
	j, ok := s.dueJobs.Min()
	if !ok {
		return 0, false
	}
	return j.due, true
}

// show adds the latest attempt at each key to v, newest first and at most limit.
func (j *job) show(v *LockView, limit int) {
	running := j.running()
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

func keyFits(key string) bool { return len(key) <= MaxRunKey && nameFits(key) }

func rememberFits(d time.Duration) bool { return d >= MinRemember && d <= MaxPeriod }

// checkJobs panics unless the runs and their indexes agree with the locks and queues.
func (s *State) checkJobs() {
	jobs, due, waits := 0, 0, 0
	s.eachLock("", func(l *lock) bool {
		if j := l.job; j != nil {
			s.checkRuns(l)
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
			r := l.job.find(o.key)
			must(keyFits(o.key) && rememberFits(o.remember) && !w.shared && l.limit == 1 && w.oncePer == 0, "lock %q: a waiter has bad once-for terms", w.lock)
			must(r == nil || !r.blocks(o.retryFailed), "invariant 10: lock %q: a request waits for a key that has run", w.lock)
			must(s.waitsByKey.Has(w), "lock %q: a waiter is missing from the index of keys", w.lock)
		}
		return true
	})
	must(jobs == s.jobCount && due == s.dueJobs.Len() && waits == s.waitsByKey.Len(), "an index of runs has an extra entry")
	must(jobs+waits == 0 || s.version >= JobsVersion, "runs at cluster version %d", s.version)
}

func (s *State) checkRuns(l *lock) {
	ended, last := map[string]bool{}, uint64(0)
	for _, r := range l.job.runs {
		must(keyFits(r.Key) && textFits(r.Label) && textFits(r.Host) && rememberFits(r.Remember) && r.Outcome != 0 && r.Attempts > 0, "lock %q: bad run of grant %d", l.name, r.Grant)
		must(r.Grant > last && r.Grant <= s.LastNumber(), "lock %q: runs are not in order", l.name)
		_, held := s.grant(r.Grant)
		if last = r.Grant; r.Outcome == RunRunning {
			must(r == l.job.running() && l.holders == 1 && l.first != nil && l.first.Number == r.Grant, "invariant 10: lock %q: the run of grant %d does not hold it alone", l.name, r.Grant)
			continue
		}
		must(!held && !ended[r.Key] && r.Ended >= r.Started, "invariant 10: lock %q: bad end of the run of grant %d", l.name, r.Grant)
		ended[r.Key] = true
	}
	must(len(ended) <= MaxRuns, "lock %q: %d runs are too many", l.name, len(ended))
}
