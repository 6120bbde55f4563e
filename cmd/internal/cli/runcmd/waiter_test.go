package runcmd

import (
	"testing"
	"time"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
)

// An outage counts from the last answer, and not from the start of the wait.
func TestLongWaitOutlastsAShortOutage(t *testing.T) {
	inWorld(t, "ten seconds", func(w *world) {
		w.traits.InDatabase = true
		w.look = func() (backend.Look, error) {
			switch {
			case w.elapsed() < time.Hour:
				return confirmedRun, nil
			case w.elapsed() < time.Hour+10*time.Second:
				return backend.Look{}, errDown
			default:
				return backend.Look{Run: failed}, nil
			}
		}
		w.run("--once-for=k --retry-failed", exit.OK, "waiting for lock")
		w.took(ranOnce)
	})
}

// The run may belong to this host's own request, whose grant is on its way.
func TestQueuedHostStaysWhileItsKeyIsUnconfirmed(t *testing.T) {
	inWorld(t, "behind other work", func(w *world) {
		w.refusals = []error{errStaysQueued}
		w.changesAt(time.Hour, backend.Look{}, backend.Look{Run: running})
		w.run(nightly, exit.OK, "")
		w.took(ranOnce)
	})
}
