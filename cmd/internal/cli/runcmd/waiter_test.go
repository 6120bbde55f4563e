package runcmd

import (
	"testing"
	"time"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/engine/cluster"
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

// On a server, this wait had no limit and no message.
func TestQueuedWaitForAnOutcomeIsAnnounced(t *testing.T) {
	for name, c := range map[string]struct {
		flags string
		run   *cluster.Run
		says  string
	}{
		"own key":    {"--once-for=k", running, "waiting for the outcome"},
		"other work": {"--once-for=k", nil, ""},
		"retrying":   {"--once-for=k --retry-failed", running, ""},
		"scheduled":  {nightly, running, ""},
	} {
		inWorld(t, name, func(w *world) {
			w.refusals = []error{errStaysQueued}
			w.look = func() (backend.Look, error) { return backend.Look{Run: c.run}, nil }
			w.run(c.flags+" --conflict-exit-code=0", exit.OK, c.says)
		})
	}
}

// Under a schedule's long TTL, a retry after a host's death was skipped in silence.
func TestSkipOfADeadHoldersOccurrenceIsExplained(t *testing.T) {
	const stopped = "has not renewed the lock for"
	for name, c := range map[string]struct {
		flags   string
		silence time.Duration
		code    int
		says    string
	}{
		"alive":        {"--no-wait --retry-failed", 6 * time.Second, exit.OK, ""},
		"dead":         {"--no-wait", 22 * time.Second, exit.OK, stopped},
		"perhaps dead": {"--no-wait --retry-failed", 50 * time.Second, exit.OK, stopped},
		"retry":        {"--no-wait --retry-failed", 101 * time.Second, exit.Conflict, stopped},
		"after a wait": {"--wait=25s", 22 * time.Second, exit.OK, stopped},
		"a chosen TTL": {"--no-wait --ttl=5m", 22 * time.Second, exit.OK, ""},
	} {
		inWorld(t, name, func(w *world) {
			w.changesAt(0, confirmedRun, confirmedRun)
			w.refusals = []error{used(running)}
			w.holders = []cluster.Holder{{LastHeard: &c.silence, TTLLeft: 5*time.Minute - c.silence}}
			w.run(nightly+"--conflict-exit-code=0 "+c.flags, c.code, c.says)
		})
	}
}
