package runcmd

import (
	"context"
	"time"

	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/internal/base/arming"
)

// An httpWait is the series of attempts to open an HTTP gate. Under --no-wait the explicit wait is
// over at once, so there is only one.
type httpWait struct {
	job       *job
	retry     arming.Retry
	attempt   time.Time // when the latest attempt began
	announced bool
}

func (j *job) newHTTPWait() *httpWait {
	return &httpWait{job: j, retry: arming.Retry{WaitUntil: j.wait.GivenUntil(), Patience: defaultPatience()}, attempt: j.host.now()}
}

// retriesOpen pauses after a failure to open the gates, and reports whether to try again.
func (w *httpWait) retriesOpen(ctx context.Context, err error) bool {
	j := w.job
	defer func() { w.attempt = j.host.now() }()
	if !gateopen.IsUnreachable(err) || ctx.Err() != nil {
		return false
	}
	if action, _ := w.retry.Next(arming.Attempt{Obstacle: arming.Unreachable, Began: w.attempt, Ended: j.host.now()}); action == arming.Fail {
		return false
	}
	if !w.announced {
		w.announced = true
		j.sayUnreachable(err)
	}
	return j.host.sleep(ctx, redialPause) // no lock is held, so a slow attempt needs no longer pause
}
