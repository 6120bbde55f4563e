package core

import "slices"

// A program that asks every day for a yearly key would run it again each time that the key is
// forgotten. So a key with the default retention lasts for as long as it is asked for (B14).
// Any other retention is a window that its caller has chosen, and nothing extends it.

// RenewalVersion is the cluster version from which a refusal renews its key, a put can
// publish a value with a grant, and a [ConfirmRun] can name its session.
const RenewalVersion = 12

// dueForRenewal reports whether the refusal of o renews r. That happens only in the second half
// of the retention, so that most refusals change no run.
func (r *Run) dueForRenewal(o *occurrence, now Clock) bool {
	byDefault := r.Remember == DefaultRemember && o.remember == DefaultRemember
	return byDefault && r.Outcome != RunRunning && later(now, DefaultRemember/2) >= r.ForgetAt()
}

// renewKey restarts the retention of the key that has just refused o, if that is due.
func (t *step) renewKey(stored *lock, o *occurrence) {
	r := t.findRun(stored.job, o.key)
	if t.version < RenewalVersion || !r.dueForRenewal(o, t.clock) {
		return
	}
	renewed := new(*r)
	renewed.renewed = t.clock
	l := *stored
	j := l.editJob()
	if i := slices.Index(j.runs, r); i >= 0 {
		j.runs = slices.Clone(j.runs)
		j.runs[i] = renewed
	} else {
		before := t.archive.find(j, o.key)
		after := *before
		after.renewed = renewed.renewed
		after.forgetAt = renewed.ForgetAt()
		if after.details != nil {
			after.details = renewed
		}
		t.archive.remove(j, before)
		t.archive.add(j, &after)
	}
	t.setJob(&l, j)
	t.putLock(&l)
}
