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

// monitorLiveness runs the check periodically until the grant ends.
func (h *Handle) monitorLiveness(l Liveness) {
	ticker := time.NewTicker(l.Every)
	defer ticker.Stop()
	ctx, results := h.context(), make(chan error, 1)
	running, failed := false, 0
	for {
		select {
		case <-ctx.Done():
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
				if ctx.Err() != nil {
					return // the grant ended at the same moment as the tick
				}
				results <- l.Check()
			}()
		}
	}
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

// awaitCheck waits for a liveness check in progress. The grant's context has ended, so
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
