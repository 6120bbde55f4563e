package core

// ConfirmVersion is the cluster version that adds [RunTerms], [ConfirmRun] and [DeclareJob].
const ConfirmVersion = 10

// RunTerms are the options of a request with a key that need [ConfirmVersion].
type RunTerms struct {
	// Confirm leaves the key unused until the holder sends [ConfirmRun]. A waiter can be granted
	// its key after it has died, and its work must then be left to another.
	Confirm bool
	// AwaitOutcome makes the request wait while its key is running.
	AwaitOutcome bool
	// RememberGiven says that the caller chose the time to remember the run.
	RememberGiven bool
	// Schedule is the cron schedule of which the key is an occurrence, or "".
	Schedule string
}

// ConfirmRun says that the holder of a grant is about to start the work of its run.
type ConfirmRun struct {
	Lock  string
	Grant uint64
	// Session, if set, must hold the grant, and needs [RenewalVersion]. Otherwise the
	// proposer has checked who asks.
	Session SessionID
}

func (ConfirmRun) command() {}

// patience ranks a request by the runs of its key that refuse it.
type patience uint8

const (
	refusedByRunning patience = iota
	refusedByEnded
	refusedBySuccess
)

func (o *occurrence) patience() patience {
	switch {
	case o.retryFailed:
		return refusedBySuccess
	case o.AwaitOutcome:
		return refusedByEnded
	}
	return refusedByRunning
}

// blocks reports whether r keeps a request for its key from running or waiting.
func (r *Run) blocks(o *occurrence) bool {
	switch r.Outcome {
	case RunSucceeded:
		return true
	case RunRunning:
		return o.patience() == refusedByRunning && !r.unconfirmed
	}
	return o.patience() <= refusedByEnded
}

func (t *step) confirmRun(c ConfirmRun) Result {
	if t.version < ConfirmVersion {
		return refuse(ruleConfirmVersion)
	}
	if c.Session != 0 {
		if _, alive := t.session(c.Session); !alive {
			return refuse(ruleSessionLost)
		}
	}
	running := t.jobOf(c.Lock).running()
	g, held := t.grant(c.Grant)
	held = held && (c.Session == 0 || c.Session == g.Session)
	if !held || g.revoked || running == nil || running.Grant != c.Grant {
		return refuse(ruleNotRunning)
	}
	if !running.unconfirmed {
		return Result{Status: Done}
	}
	confirmed := *running
	confirmed.unconfirmed = false
	t.changeJob(c.Lock, func(j *job) { j.runs = append(j.without(func(r *Run) bool { return r == running }), &confirmed) })
	// Another host's failure to start needs no attention once this one has started.
	m := t.monitor(c.Lock)
	m.dropKey(running.Key)
	t.putMonitor(m)
	t.refuseWaiters(c.Lock, running.Key)
	return Result{Status: Done}
}

// neverBegan reports whether the end of a grant proves that the work of its run was not started.
// A holder that reports a success has worked, even if it did not confirm.
func (r *Run) neverBegan(e end) bool {
	return r.unconfirmed && (e.cause != CauseReleased || e.failed)
}
