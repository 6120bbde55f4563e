package gocronlock

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"
)

// The failures that gocron drops, or passes only to a listener.
const (
	lockFailed    = "gocronlock: a run was skipped because its lock could not be acquired"
	lockMissing   = "gocronlock: a job cannot run"
	lockLost      = "gocronlock: a job lost its lock"
	jobFailed     = "gocronlock: a job failed"
	releaseFailed = "gocronlock: failed to release a job's lock"
)

// logWindow is the period in which a failure that repeats is logged only once.
const logWindow = time.Minute

// A failureLog logs failures at a limited rate. The zero value is ready to use.
type failureLog struct {
	mu          sync.Mutex
	windowBegan time.Time
	logged      map[failure]bool // in this window
}

type failure struct{ message, job string }

// report logs err, unless the job has failed in the same way in this window. After a nil
// err, the next failure is logged again.
func (f *failureLog) report(logger *slog.Logger, message, job string, err error) {
	if f.isNews(failure{message, job}, err != nil) {
		logger.Error(message, "job", job, "error", err)
	}
}

func (f *failureLog) isNews(kind failure, failed bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !failed {
		delete(f.logged, kind)
		return false
	}
	if time.Since(f.windowBegan) >= logWindow {
		f.windowBegan, f.logged = time.Now(), make(map[failure]bool)
	}
	repeated := f.logged[kind]
	f.logged[kind] = true
	return !repeated
}

// unlessStopped returns err, or nil if it says only that ctx has ended, as at a shutdown.
func unlessStopped(ctx context.Context, err error) error {
	if ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, context.Cause(ctx))) {
		return nil
	}
	return err
}
