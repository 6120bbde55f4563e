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

// watch asks the liveness callback until the grant ends.
func (h *Handle) watch(a Liveness) {
	ticker := time.NewTicker(a.Every)
	defer ticker.Stop()
	answers := make(chan error, 1)
	asking, failed := false, 0
	for {
		select {
		case <-h.ctx.Done():
			return
		case err := <-answers:
			asking = false
			if err == nil {
				failed = 0
				continue
			}
			failed++
			if failed >= a.Failures {
				h.fail(err)
				return
			}
		case <-ticker.C:
			switch {
			case asking && len(answers) > 0:
				continue // it came in time, and is read next
			case asking:
				failed++
				if failed >= a.Failures {
					h.fail(fmt.Errorf("no answer within %v", a.Every))
					return
				}
				continue
			}
			asking = true
			ended := h.newCall()
			go func() {
				defer close(ended)
				if h.ctx.Err() != nil {
					return // the tick and the end came at the same moment
				}
				answers <- a.Check()
			}()
		}
	}
}

func (h *Handle) newCall() chan struct{} {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.calling = make(chan struct{})
	return h.calling
}

// callEnd is how long a release waits for a call of the liveness callback that began
// before it. One that hangs, or that itself releases, is left alone then.
const callEnd = time.Second

// lastCall is called when the context has ended, after which no call begins.
func (h *Handle) lastCall() {
	h.s.mu.Lock()
	calling := h.calling
	h.s.mu.Unlock()
	if calling == nil {
		return
	}
	bound := time.NewTimer(callEnd)
	defer bound.Stop()
	select {
	case <-calling:
	case <-bound.C:
	}
}

// fail gives the grant up because its owner shows no sign of life.
func (h *Handle) fail(err error) {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	h.fault = err
	h.s.perform(h.s.mu.m.Fail(h.s.now(), h.id, watchdog.Liveness), outcome{})
}
