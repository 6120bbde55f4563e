package locker

import (
	"fmt"
	"time"

	"holdfast/internal/client/watchdog"
)

// Liveness is a periodic check that the guarded work makes progress; see holdfast.Alive.
type Liveness struct {
	Every    time.Duration
	Failures int
	Check    func() error
}

// monitorLiveness runs the check periodically until the grant ends. Close ends the context, but a
// function keeps its lock after that, so its checks go on until the release.
func (h *Handle) monitorLiveness(l Liveness) {
	ticker := time.NewTicker(l.Every)
	defer ticker.Stop()
	ctx, results := h.context(), make(chan error, 1)
	running, failed := false, 0
	done := ctx.Done()
	for {
		select {
		case <-done:
			if !h.outlastsClose() {
				return
			}
			done = h.stopped
		case <-h.s.finished:
			return
		case err := <-results:
			running = false
			if err == nil {
				failed = 0
				continue
			}
			failed++
			if failed >= l.Failures {
				h.fail(err)
				return
			}
		case <-ticker.C:
			switch {
			case running && len(results) > 0:
				continue // the result arrived in time, and is read next
			case running:
				failed++
				if failed >= l.Failures {
					h.fail(fmt.Errorf("no answer within %v", l.Every))
					return
				}
				continue
			}
			running = true
			ended := h.beginCheck()
			go func() {
				defer close(ended)
				if ctx.Err() != nil && !h.outlastsClose() {
					return // the grant ended at the same moment as the tick
				}
				results <- l.Check()
			}()
		}
	}
}

// outlastsClose reports whether Close has told the grant's function to stop, and it still has its lock.
func (h *Handle) outlastsClose() bool {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	return h.stopped != nil && h.needsSession()
}

func (h *Handle) beginCheck() chan struct{} {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.checkDone = make(chan struct{})
	return h.checkDone
}

// maxCheckWait is how long Release waits for a liveness check in progress. The wait is
// bounded because the check may hang, or may itself call Release.
const maxCheckWait = time.Second

// awaitCheck waits for a liveness check in progress. The release has begun, so
// no further check begins.
func (h *Handle) awaitCheck() {
	h.s.mu.Lock()
	checkDone := h.checkDone
	h.s.mu.Unlock()
	if checkDone == nil {
		return
	}
	timeout := time.NewTimer(maxCheckWait)
	defer timeout.Stop()
	select {
	case <-checkDone:
	case <-timeout.C:
	}
}

// fail abandons the grant because its liveness check has failed too often.
func (h *Handle) fail(err error) {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.livenessErr = err
	h.s.perform(h.s.mu.machine.Fail(h.s.now(), h.id, watchdog.Liveness, h.lockDelay), nil)
}
