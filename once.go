package holdfast

import (
	"context"
	"fmt"
	"time"

	"holdfast/internal/client/locker"
	"holdfast/internal/client/runs"
	"holdfast/internal/client/terms"
)

// RunOnceFor calls fn under the lock, once for a key among all clients. The key names one
// occurrence of a job, such as a date, in at most 128 bytes with the characters of a lock name.
// It works on the Holdfast server, pglock and memlock.
//
// The call waits while another key has the lock, and keeps waiting if its session is lost. It
// skips fn if its own key is running or has run. A skip is not an error, and the result gives
// its reason. Besides the options of [FencedLocker.Run], it takes [RetryFailed] and [Remember].
// Pass [WaitAtMost] too: without it, the call gives up after an outage of about one TTL.
//
// The run succeeds if fn returns nil while it holds the lock. An error or a panic is recorded as
// a failure, and then passed on. If fn is not called, the key stays unused.
//
// The errors and the context of fn are as for Run. If fn ran, [ErrReleasePending] or [ErrLost]
// means that its outcome may not have been recorded.
func (l *FencedLocker) RunOnceFor(ctx context.Context, name, key string, fn func(ctx context.Context, g *Grant) error, opts ...AcquireOption) (RunResult, error) {
	req, err := onceRequest(name, key, opts)
	if err == nil && fn == nil {
		err = fmt.Errorf("%w: RunOnceFor without a function to call", ErrInvalid)
	}
	if err != nil {
		return RunResult{}, wrapOptionsError("run", name, err)
	}
	h, skip, err := l.c.AcquireOnce(ctx, req)
	switch {
	case err != nil:
		return RunResult{}, err
	case h == nil && skip == nil:
		return RunResult{Skipped: SkippedBusy}, nil
	case h == nil:
		return RunResult{Skipped: SkipReason(skip.Outcome), Run: skip}, nil
	}
	g := &Grant{h: h}
	h.Bind(&g.ctx)
	return RunResult{Ran: true}, h.Run(ctx, &g.ctx, func(ctx context.Context) error { return fn(ctx, g) })
}

// A RunResult says what [FencedLocker.RunOnceFor] did. It is zero if an error kept the job from
// starting.
type RunResult struct {
	// Ran reports that the function was called, whether or not it succeeded.
	Ran bool
	// Skipped says why the function was not called. It is empty if it was.
	Skipped SkipReason
	// Run is the other run of the key, if that is the reason for the skip.
	Run *Run
}

// String describes the result for people.
func (r RunResult) String() string {
	switch {
	case r.Ran:
		return "ran"
	case r.Skipped == SkippedBusy:
		return "skipped: the lock stayed busy"
	case r.Skipped == SkippedRunning:
		return "skipped: the key is running"
	case r.Skipped == SkippedLost:
		return "skipped: the key's run has lost its lock"
	case r.Skipped != "":
		return "skipped: the key has already " + string(r.Skipped)
	}
	return "did not start"
}

// A SkipReason says why [FencedLocker.RunOnceFor] did not call its function.
type SkipReason string

// The reasons for a skip. The last three are also logged as warnings, because the work may
// never be done. They go to the locker's Logger, or else to slog's default logger.
const (
	// SkippedSucceeded means that a run of the key has succeeded.
	SkippedSucceeded SkipReason = runs.Succeeded
	// SkippedRunning means that another call is running the key.
	SkippedRunning SkipReason = runs.Running
	// SkippedFailed means that the key's run has failed. See [RetryFailed].
	SkippedFailed SkipReason = runs.Failed
	// SkippedLost means that the key's run lost its lock, and may not have done its work. See
	// [RetryFailed].
	SkippedLost SkipReason = runs.Lost
	// SkippedBusy means that other work, or a call that was still arming its gates, held the
	// lock until the end of [WaitAtMost]. The key can still run.
	SkippedBusy SkipReason = "busy"
)

// A Run is the latest attempt at one key of a lock. Packages cluster and pglock use the same type.
// It is a struct with these fields:
//
//	Key        string
//	Outcome    string        // "running", "succeeded", "failed" or "lost"
//	Attempts   int           // runs of this key, including this one
//	Grant      uint64        // the number of the run's grant
//	SessionID  uint64        // the holder's session
//	Label      string        // the holder's label
//	Host       string        // the holder's host
//	Started    time.Time     // by the service's clock
//	Ended      time.Time     // zero while it is running
//	StartedAgo time.Duration // at the time of the read
//	EndedAgo   time.Duration // 0 while it is running
//	ForgetIn   time.Duration // how much longer it is remembered; 0 while it is running
//	Exit       *cluster.Exit // its process's Code and Signal, or nil if none was reported
//	Cause      string        // of a loss: "expired", "ended", "operator", "max-hold" or "restored"
//	Reason     string        // why it did not start, if its client said so
//	Previous   *Run          // the attempt before this one; a run keeps three
//	Schedule   string        // of "holdfast run --schedule", such as "TZ=UTC 0 2 * * *"
//
// A field is zero if the engine has not recorded it.
type Run = runs.Run

// RetryFailed lets [FencedLocker.RunOnceFor] run a key again unless it has succeeded. The call
// then waits while its key is running, and takes over if that run fails or loses the lock.
func RetryFailed() AcquireOption {
	return onceOption("RetryFailed", func(r *runs.Request) { r.RetryFailed = true })
}

// Remember sets how long the key of [FencedLocker.RunOnceFor] is remembered after its run, from
// 1 s to 400 days. The default is 45 days. A forgotten key runs again.
func Remember(d time.Duration) AcquireOption {
	return onceOption("Remember", func(r *runs.Request) { r.Remember = d })
}

func onceOption(name string, set func(*runs.Request)) AcquireOption {
	return optionFunc(func(o *acquireOptions) {
		if o.once == nil {
			o.err = fmt.Errorf("%w: option %s works only with RunOnceFor", ErrInvalid, name)
			return
		}
		set(o.once)
	})
}

// onceRequest returns the validated request of a call to RunOnceFor.
func onceRequest(name, key string, opts []AcquireOption) (locker.Request, error) {
	o := acquireOptions{Request: locker.Request{Lock: name, Fenced: true}, once: &runs.Request{Key: key}}
	if err := collectOptions(&o, opts); err != nil {
		return o.Request, err
	}
	o.extend(&terms.Terms{Run: o.once})
	return o.Request, o.check()
}
