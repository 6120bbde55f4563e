package holder

import (
	"context"
	"time"

	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/internal/base/arming"
)

// An HTTPWait is the series of attempts to open an HTTP gate. Under --no-wait the explicit wait is
// over at once, so there is only one.
type HTTPWait struct {
	job       *Job
	retry     arming.Retry
	attempt   time.Time // when the latest attempt began
	announced bool
}

// NewHTTPWait begins a series of attempts now.
func (j *Job) NewHTTPWait() *HTTPWait {
	return &HTTPWait{job: j, retry: arming.Retry{WaitUntil: j.Wait.GivenUntil(), Patience: DefaultPatience()}, attempt: j.Host.Now()}
}

// RetriesOpen pauses after a failure to open the gates, and reports whether to try again.
func (w *HTTPWait) RetriesOpen(ctx context.Context, err error) bool {
	j := w.job
	defer func() { w.attempt = j.Host.Now() }()
	if !gateopen.IsUnreachable(err) || ctx.Err() != nil {
		return false
	}
	if action, _ := w.retry.Next(arming.Attempt{Obstacle: arming.Unreachable, Began: w.attempt, Ended: j.Host.Now()}); action == arming.Fail {
		return false
	}
	if !w.announced {
		w.announced = true
		j.sayUnreachable(err)
	}
	return j.Host.Sleep(ctx, RedialPause) // no lock is held, so a slow attempt needs no longer pause
}
