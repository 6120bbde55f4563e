package core

import (
	"cmp"
	"iter"
	"strings"
	"time"

	"holdfast/internal/state/tree"
)

// A lock keeps the details of [MaxRuns] runs. From [ArchiveVersion] on, an older run moves
// to the archive, which keeps just enough to refuse its key (B14).
//
// Archived runs count against no quota, or a job that fits its quota with MaxRuns runs would
// stop later. The two limits below bound them instead.

// ArchiveVersion is the cluster version that adds the archive, the exit status and cause of
// a run, [RunTotals] and the max-remember quota.
const ArchiveVersion = 8

// LargeArchiveVersion is the cluster version from which a lock keeps more than [MaxArchived]
// keys, and refuses new ones when there is no room.
const LargeArchiveVersion = 11

const (
	// MaxArchived is how many keys a lock may always archive beside its [MaxRuns] runs.
	MaxArchived = 10_000
	// maxArchivedInAll bounds the archive of all locks together.
	maxArchivedInAll = 2_000_000
)

// archivedRun is an ended [Run] without its holder, exit status and cause.
type archivedRun struct {
	lock, key                string
	grant                    uint64
	started, ended, forgetAt Clock
	renewed                  Clock
	startedUnixMilli         int64
	attempts                 uint32
	outcome                  RunOutcome
	dismissed                bool
	pausedMillis             int64
	details                  *Run // the whole run, for up to MaxRuns failed keys of a lock
}

func (a *archivedRun) run() *Run {
	if a.details != nil {
		return a.details
	}
	return &Run{
		Key: a.key, Outcome: a.outcome, Attempts: a.attempts, Grant: a.grant, Started: a.started, Ended: a.ended,
		StartedUnixMilli: a.startedUnixMilli, dismissed: a.dismissed, pausedMillis: a.pausedMillis,
		Remember: time.Duration(a.forgetAt - max(a.ended, a.renewed)), renewed: a.renewed,
	}
}

func (a *archivedRun) usage() Usage {
	return Usage{Snapshot: int64(78+len(a.key)) + a.details.storedBytes("")}
}

// archive holds the archived runs of all locks.
type archive struct {
	byKey *sizedTree[*archivedRun] // by lock, key
	byDue tree.Tree[*archivedRun]  // by lock, forgetAt, grant
	limit int                      // maxArchivedInAll, except in tests
}

func newArchive() archive {
	return archive{
		byKey: newSizedTree(func(a, b *archivedRun) bool {
			if a.lock != b.lock {
				return a.lock < b.lock
			}
			return a.key < b.key
		}),
		byDue: tree.New(degree, func(a, b *archivedRun) bool {
			if a.lock != b.lock {
				return a.lock < b.lock
			}
			return a.forgetAt < b.forgetAt || a.forgetAt == b.forgetAt && a.grant < b.grant
		}),
		limit: maxArchivedInAll,
	}
}

func (v archive) clone() archive { return archive{v.byKey.Clone(), v.byDue.Clone(), v.limit} }

// find returns the archived run of a key, or nil.
func (v archive) find(j *job, key string) *archivedRun {
	if j == nil || j.archived == 0 {
		return nil
	}
	a, _ := v.byKey.Get(&archivedRun{lock: j.lock, key: key})
	return a
}

// of returns the archived runs of a lock, in the order in which they are due.
func (v archive) of(lock string) iter.Seq[*archivedRun] {
	return func(yield func(*archivedRun) bool) {
		ascendFrom(v.byDue, &archivedRun{lock: lock}, func(a *archivedRun) bool { return a.lock == lock && yield(a) })
	}
}

// sharedLimit is the size from which the archive keeps its room for locks with few keys.
func (v archive) sharedLimit() int { return v.limit / 10 * 9 }

// firstDue requires that j has an archived run.
func (v archive) firstDue(j *job) *archivedRun {
	a, _ := firstFrom(v.byDue, &archivedRun{lock: j.lock})
	return a
}

// add and remove change j, which must come from [lock.editJob].
func (v archive) add(j *job, a *archivedRun) {
	v.byKey.ReplaceOrInsert(a)
	v.byDue.ReplaceOrInsert(a)
	j.archived++
	if a.failing() {
		j.archivedFailures++
	}
}

func (v archive) remove(j *job, a *archivedRun) {
	v.byKey.Delete(a)
	v.byDue.Delete(a)
	j.archived--
	if a.failing() {
		j.archivedFailures--
	}
}

// jobSizeLess puts the job with the most archived runs last. Jobs without any are ordered
// by their other runs.
func jobSizeLess(a, b *job) bool {
	if a.archived+b.archived == 0 && len(a.runs) != len(b.runs) {
		return len(a.runs) < len(b.runs)
	}
	return cmp.Or(cmp.Compare(a.archived, b.archived), strings.Compare(a.lock, b.lock)) < 0
}

// archiveRun adds a run that j no longer lists to the archive, and enforces the limits.
func (t *step) archiveRun(j *job, r *Run) {
	a := &archivedRun{
		lock: j.lock, key: r.Key, grant: r.Grant, started: r.Started, ended: r.Ended, forgetAt: r.ForgetAt(),
		startedUnixMilli: r.StartedUnixMilli, attempts: r.Attempts, outcome: r.Outcome, dismissed: r.dismissed, pausedMillis: r.pausedMillis,
		renewed: r.renewed,
	}
	if t.version >= SchedulesVersion && r.Failing() && j.archivedFailures < MaxRuns {
		a.details = r.withPrevious(0)
	}
	t.archive.add(j, a)
	j.owner = r.owner
	overOwnLimit := t.version < LargeArchiveVersion && j.archived > MaxArchived
	if !overOwnLimit && t.archive.byKey.Len() <= t.archive.limit {
		return
	}
	// The largest archive gives way, so that frequent jobs cannot displace the keys of others.
	// If that is another lock's, it has at least two runs, so the lock remains.
	largest, _ := t.jobs.Max()
	if largest.archived <= j.archived {
		t.evict(j, r.rememberGiven || t.version >= LargeArchiveVersion)
		return
	}
	l := *t.mustLock(largest.lock)
	other := l.editJob()
	t.evict(other, true)
	t.setJob(&l, other)
	t.putLock(&l)
}

// noRoomForKey reports whether a request has a new key, which its lock could not remember.
func (s *State) noRoomForKey(j *job, key string) bool {
	if key == "" || j == nil || j.archived <= MaxArchived {
		return false
	}
	return s.archive.byKey.Len() >= s.archive.sharedLimit() && s.findRun(j, key) == nil
}

// evict forgets the archived run that would be forgotten next anyway. That raises an alert if
// it breaks a promise.
func (t *step) evict(j *job, promised bool) {
	a := t.archive.firstDue(j)
	t.archive.remove(j, a)
	if a.forgetAt <= t.clock {
		return
	}
	before := j.forgottenEarly(t.clock)
	j.evicted, j.evictedUntil = max(before, before+1), max(j.evictedUntil, a.forgetAt)
	promised = promised || a.run().Remember != DefaultRemember || t.version < ConfirmVersion
	if t.version >= ConfirmVersion {
		j.brokePromise = promised || j.brokePromise && before > 0
	}
	if promised {
		t.runTotals.ForgottenEarly++
	}
}

// forgottenEarly returns the number of evicted keys, until all of them would have been
// forgotten anyway.
func (j *job) forgottenEarly(now Clock) uint32 {
	if j == nil || now >= j.evictedUntil {
		return 0
	}
	return j.evicted
}

// checkArchive panics unless the archived runs of a job are valid. listed has the keys of
// its other ended runs.
func (s *State) checkArchive(j *job, listed map[string]bool) {
	n := 0
	for a := range s.archive.of(j.lock) {
		n++
		must(keyFits(a.key) && a.outcome > RunRunning && a.attempts > 0 && a.grant > 0 && a.grant <= s.LastNumber() &&
			a.started <= a.ended && max(a.ended, a.renewed) <= a.forgetAt && a.forgetAt > 0, "lock %q: bad archived run of grant %d", j.lock, a.grant)
		must(a.details == nil || a.details.Key == a.key && a.details.Grant == a.grant && a.details.Outcome == a.outcome, "lock %q: wrong details of grant %d", j.lock, a.grant)
		must(!listed[a.key] && s.archive.find(j, a.key) == a, "invariant 10: lock %q: the key of grant %d has two runs", j.lock, a.grant)
	}
	must(n <= MaxArchived || s.version >= LargeArchiveVersion, "lock %q: %d archived runs are too many", j.lock, n)
	must(n == j.archived && (n == 0 || s.version >= ArchiveVersion), "lock %q: has %d archived runs, and counts %d", j.lock, n, j.archived)
}
