package runcmd

import (
	"context"
	"errors"
	"time"

	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/output"
	"holdfast/fence"
	"holdfast/internal/arming"
)

// An httpWait is the series of attempts to open or to arm an HTTP gate. Under --no-wait the
// explicit wait is over at once, so only an undrained gate is retried.
type httpWait struct {
	job       *job
	retry     arming.Retry
	start     time.Time
	attempt   time.Time // when the latest attempt began
	announced arming.Obstacle
}

func (j *job) newHTTPWait() *httpWait {
	now := j.host.now()
	return &httpWait{job: j, retry: arming.Retry{WaitUntil: j.givenUntil}, start: now, attempt: now}
}

// retriesOpen is [httpWait.retries] for the error of opening the gates. Every waiting host
// does that, so it pauses longer than the one holder that arms.
func (w *httpWait) retriesOpen(ctx context.Context, err error) bool {
	if !gateopen.IsUnreachable(err) {
		w.attempt = w.job.host.now()
		return false
	}
	return w.retries(ctx, arming.Unreachable, err, redialPause)
}

// retries pauses after a failed attempt, and reports whether to try again.
func (w *httpWait) retries(ctx context.Context, o arming.Obstacle, err error, pause time.Duration) bool {
	j := w.job
	now := j.host.now()
	if ctx.Err() != nil || !w.retry.Allows(o, w.attempt, now) {
		return false
	}
	blocked, isBlocked := errors.AsType[*fence.UndrainedError](err)
	switch {
	case w.announced == o:
	case !isBlocked:
		w.announced = o
		j.stderr.Printf("still trying: %s", output.Printable(err.Error()))
	case now.Sub(w.start) >= announceAfter:
		w.announced = o
		j.announceEarlierHolder(blocked)
	}
	slept := j.host.sleep(ctx, pause)
	w.attempt = j.host.now()
	return slept
}
