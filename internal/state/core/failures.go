package core

import (
	"slices"
	"time"

	"holdfast/internal/state/policy"
)

// A key counts as failed from a run that failed, was lost or did not start, until the key
// succeeds, is dismissed or is forgotten.

// maxPrevious is how many earlier attempts a run keeps.
const maxPrevious = 3

// StartFailed records that the work for a key could not start. The key stays as it was.
type StartFailed struct {
	Lock, Key           string
	Label, Host, Reason string
	Remember            time.Duration
	Owner               uint64
}

// DismissFailures stops counting one key of a job as failed, or all if Key is empty.
type DismissFailures struct{ Lock, Key string }

func (StartFailed) command()     {}
func (DismissFailures) command() {}

// Failing reports whether r makes its key count as failed. r may be nil.
func (r *Run) Failing() bool { return r != nil && r.Outcome > RunSucceeded && !r.dismissed }

// Dismissed reports whether r has failed or was lost, but its key no longer counts as failed.
func (r *Run) Dismissed() bool { return r.Outcome > RunSucceeded && r.dismissed }

// NotStarted reports whether r is a failure to start. Its outcome is [RunFailed].
func (r *Run) NotStarted() bool { return r.Attempts == 0 }

func (a *archivedRun) failing() bool { return a.outcome > RunSucceeded && !a.dismissed }

// withPrevious returns r with at most n earlier attempts.
func (r *Run) withPrevious(n int) *Run {
	if r == nil || n < 0 {
		return nil
	}
	if r.Previous == nil {
		return r
	}
	c := *r
	c.Previous = r.Previous.withPrevious(n - 1)
	return &c
}

// storedBytes is what r and its earlier attempts count against the cluster's quota.
func (r *Run) storedBytes(lock string) (bytes int64) {
	for ; r != nil; r = r.Previous {
		bytes += runBytes(lock, r.Key) + int64(len(r.Label)+len(r.Host)+len(r.Reason)+len(r.Schedule))
	}
	return bytes
}

// endedRun returns the latest attempt at a key that has ended, or nil.
func (s *State) endedRun(j *job, key string) *Run {
	if r := j.newest(func(r *Run) bool { return r.Key == key && r.Outcome != RunRunning }); r != nil {
		return r
	}
	if a := s.archive.find(j, key); a != nil {
		return a.run()
	}
	return nil
}

// drop removes the failures to start that match, and returns their number.
func (m *monitor) drop(match func(*Run) bool) int {
	before := len(m.unstarted)
	m.unstarted = slices.DeleteFunc(slices.Clone(m.unstarted), match)
	return before - len(m.unstarted)
}

// dropKey is drop for one key, or for all if key is empty.
func (m *monitor) dropKey(key string) int {
	return m.drop(func(r *Run) bool { return key == "" || r.Key == key })
}

func (t *step) startFailed(c StartFailed) Result {
	switch {
	case !nameFits(c.Lock):
		return refuse(ruleName)
	case !keyFits(c.Key):
		return refuse(ruleRunKey)
	case !textFits(c.Label) || !textFits(c.Host) || !textFits(c.Reason):
		return refuse(ruleFailureText)
	case !rememberFits(c.Remember):
		return refuse(ruleRemember)
	case !t.bytesFit(c.Owner, runBytes(c.Lock, c.Key)):
		return refuse(ruleByteQuota)
	case t.owner(c.Owner).Exceeds(policy.MaxRemember, int64(c.Remember)):
		return refuse(ruleRememberQuota)
	}
	l, _ := t.lock(c.Lock)
	if r := t.endedRun(l.job, c.Key); r == nil || r.Outcome != RunSucceeded { // another host may have done the work
		t.changeJob(c.Lock, func(j *job) { j.retired = false })
		t.addUnstarted(c.Lock, Run{Key: c.Key, Label: c.Label, Host: c.Host, Reason: c.Reason, Remember: c.Remember, owner: c.Owner})
		t.reportStartFailure(c)
	}
	return Result{Status: Done}
}

// addUnstarted records that r has just failed to start. A job keeps the newest [MaxRuns].
func (t *step) addUnstarted(lock string, r Run) {
	r.Outcome, r.Attempts, r.unconfirmed = RunFailed, 0, false
	r.Started, r.Ended, r.StartedUnixMilli = t.clock, t.clock, t.UnixMilliAt(t.clock)
	r.Previous = nil
	m := t.monitor(lock)
	m.dropKey(r.Key)
	m.unstarted = append(m.unstarted[max(len(m.unstarted)+1-MaxRuns, 0):], &r)
	t.putMonitor(m)
}

// forgetUnstarted is [ForgetRuns] for failures to start. It returns their number.
func (t *step) forgetUnstarted(until Clock) (n int) {
	for n < MaxForgotten {
		m, ok := t.dueMonitors.Min()
		if !ok || m.due > until {
			break
		}
		n += m.drop(func(r *Run) bool { return r.ForgetAt() <= until })
		t.putMonitor(m)
	}
	return n
}

func (t *step) dismissFailures(c DismissFailures) Result {
	before, ok := t.Job(c.Lock)
	if !ok {
		return (&refusal{rule: ruleNoJob}).saying(clip(c.Lock))
	}
	m := t.monitor(c.Lock)
	m.dropKey(c.Key)
	t.putMonitor(m)
	t.changeJob(c.Lock, func(j *job) { t.dismissRuns(j, c.Key) })
	after, _ := t.Job(c.Lock)
	if c.Key != "" && after.FailedKeys == before.FailedKeys {
		return (&refusal{rule: ruleNoFailure, lock: c.Lock}).saying(clip(c.Key))
	}
	dismissed := uint64(before.FailedKeys - after.FailedKeys)
	return Result{Status: Done, Number: dismissed, Unchanged: dismissed == 0}
}

// dismissRuns marks the failed run of a key, or those of all keys if key is empty.
func (t *step) dismissRuns(j *job, key string) {
	j.runs = slices.Clone(j.runs)
	for i, r := range j.runs {
		if r.Failing() && (key == "" || r.Key == key) {
			j.runs[i] = new(*r)
			j.runs[i].dismissed = true
		}
	}
	for _, a := range t.archive.failures(j) {
		if key == "" || a.key == key {
			dismissed := *a
			dismissed.dismissed, dismissed.details = true, nil
			t.archive.remove(j, a)
			t.archive.add(j, &dismissed)
		}
	}
}

// failures returns the archived runs of j whose keys count as failed.
func (v archive) failures(j *job) (found []*archivedRun) {
	if j == nil || j.archivedFailures == 0 {
		return nil
	}
	for a := range v.of(j.lock) {
		if a.failing() {
			found = append(found, a)
		}
	}
	return found
}
