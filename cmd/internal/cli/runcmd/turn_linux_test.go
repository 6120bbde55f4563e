package runcmd

import (
	"sync"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
)

func TestJobRunsWithoutATurn(t *testing.T) {
	inWorld(t, "all taken", func(w *world) {
		w.traits.InDatabase = true
		w.tryTurn = func(string) func() { return nil }
		w.run(nightly, exit.OK, "")
		w.took(ranOnce)
		if d := w.elapsed(); d < turnWait || d > turnWait+startDelay+time.Second {
			w.Errorf("started after %v", d)
		}
	})
}

func TestWaitingJobKeepsNoTurn(t *testing.T) {
	inWorld(t, "watching, and then queued", func(w *world) {
		w.changesAt(time.Minute, confirmedRun, backend.Look{ServerStart: confirmedRun.ServerStart})
		w.refusals = []error{errStaysQueued}
		taken, ended := 0, 0
		w.tryTurn = func(string) func() {
			taken++
			since := time.Now()
			return sync.OnceFunc(func() {
				if time.Since(since) == 0 {
					ended++
				}
			})
		}
		w.run(nightly, exit.OK, "")
		if taken < 3 || ended != taken {
			w.Errorf("%d of %d turns ended before a wait", ended, taken)
		}
	})
}
