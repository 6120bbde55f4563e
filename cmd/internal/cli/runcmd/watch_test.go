package runcmd

import (
	"testing"
	"time"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/engine/pgruns"
)

var confirmedRun = backend.Look{Run: running, Confirmed: true, ServerStart: "1"}

// changesAt makes the service a database in which the key changes once. It returns the number of
// looks so far.
func (w *world) changesAt(at time.Duration, before, after backend.Look) (looks *int) {
	w.traits.InDatabase, looks = true, new(int)
	w.look = func() (backend.Look, error) {
		*looks++
		if w.elapsed() >= at {
			return after, nil
		}
		if before.Run != nil && *looks > 1 && w.locker != nil {
			w.Error("the waiter has kept its connection")
		}
		return before, nil
	}
	return looks
}

func TestWaiterLearnsTheOutcomeWithoutAConnection(t *testing.T) {
	for length := time.Second; length < 20*time.Hour; length *= 2 {
		inWorld(t, length.String(), func(w *world) {
			looks := w.changesAt(length, confirmedRun, backend.Look{Run: succeeded})
			w.run(nightly, exit.OK, "")
			w.took("")
			if late := w.elapsed() - length; late > max(10*time.Second, length/10) || *looks > 150 {
				w.Errorf("learned it %v late, with %d looks", late, *looks)
			}
		})
	}
}

func TestWhatAWaiterFinds(t *testing.T) {
	starting := backend.Look{Run: running, ServerStart: "1"}
	for name, c := range map[string]struct {
		flags         string
		before, after backend.Look
		code          int
		says, steps   string
	}{
		"lossy failover":           {nightly, confirmedRun, backend.Look{ServerStart: "2"}, exit.Conflict, "lost in a failover", ""},
		"lossy failover, retrying": {nightly + "--retry-failed", confirmedRun, backend.Look{ServerStart: "2"}, exit.OK, "", ranOnce},
		"failover before a start":  {nightly, starting, backend.Look{ServerStart: "2"}, exit.OK, "", ranOnce},
		"clean failover":           {nightly, confirmedRun, backend.Look{Run: succeeded, ServerStart: "2"}, exit.OK, "", ""},
		"refund and restart": {
			nightly, confirmedRun, backend.Look{NotStarted: true, ServerStart: "2"}, exit.OK, "", ranOnce,
		},
		"refund":                  {nightly, confirmedRun, backend.Look{ServerStart: "1"}, exit.OK, "", ranOnce},
		"a key succeeds":          {"--once-for=k --conflict-exit-code=0", confirmedRun, backend.Look{Run: succeeded}, exit.OK, "waiting for the outcome", ""},
		"a key fails":             {"--once-for=k --conflict-exit-code=0", confirmedRun, backend.Look{Run: failed}, exit.Conflict, "failed at", ""},
		"a failover erases a key": {"--once-for=k --conflict-exit-code=0", confirmedRun, backend.Look{ServerStart: "2"}, exit.Conflict, "lost in a failover", ""},
		"failed key":              {"--once-for=k --retry-failed", confirmedRun, backend.Look{Run: failed}, exit.OK, "waiting for lock", ranOnce},
		"success at the deadline": {nightly + "--wait=1m", confirmedRun, backend.Look{Run: succeeded}, exit.OK, "", ""},
		"no end":                  {nightly, confirmedRun, confirmedRun, exit.Conflict, "is running", ""},
		"another schema":          {nightly, confirmedRun, backend.Look{Run: succeeded, Schemas: pgruns.Schemas{Run: "staging", Own: "prod"}}, exit.Failure, `schema "staging"`, ""},
	} {
		inWorld(t, name, func(w *world) {
			w.changesAt(time.Minute, c.before, c.after)
			w.run(c.flags, c.code, c.says)
			w.took(c.steps)
			if w.elapsed() > 24*time.Hour+startDelay+time.Millisecond {
				w.Errorf("waited for %v", w.elapsed())
			}
		})
	}
}

func TestQueuedHostLeavesWhenItsKeyRuns(t *testing.T) {
	inWorld(t, "behind other work", func(w *world) {
		w.refusals = []error{errStaysQueued}
		w.changesAt(time.Hour, backend.Look{}, confirmedRun)
		w.run(nightly, exit.Conflict, "is running")
		w.took("acquire")
	})
}

// A request can be granted just as it is withdrawn. The host then holds the lock, and must not
// go back to waiting with it.
func TestGrantOutranksAWithdrawal(t *testing.T) {
	inWorld(t, "granted while it leaves", func(w *world) {
		w.refusals = []error{errGrantedWhenCanceled}
		w.changesAt(time.Hour, backend.Look{}, confirmedRun)
		w.run(nightly, exit.OK, "")
		w.took(ranOnce)
	})
}

func TestWaiterLooksBeforeTheRunIsForgotten(t *testing.T) {
	inWorld(t, "one second", func(w *world) {
		w.changesAt(time.Minute, confirmedRun, backend.Look{Run: succeeded})
		w.run("--once-for=k --retry-failed --remember=1s", exit.Conflict, "succeeded")
		if late := w.elapsed() - time.Minute; late >= time.Second {
			w.Errorf("looked %v late", late)
		}
	})
}

func TestOnlyCronsStartsOnADatabaseAreSpread(t *testing.T) {
	for name, c := range map[string]struct {
		flags              string
		database, terminal bool
		limit              time.Duration
	}{
		"cron":       {nightly, true, false, 5 * time.Second},
		"short wait": {nightly + "--wait=1s", true, false, 100 * time.Millisecond},
		"no wait":    {nightly + "--no-wait", true, false, 0},
		"terminal":   {nightly, true, true, 0},
		"server":     {nightly, false, false, 0},
		"key":        {"--once-for=k", true, false, 0},
	} {
		inWorld(t, name, func(w *world) {
			w.traits.InDatabase, w.host.AtTerminal = c.database, c.terminal
			says := ""
			if c.terminal {
				says = "running the occurrence"
			}
			w.run(c.flags, exit.OK, says)
			if d := w.elapsed(); d > c.limit || d == 0 && c.limit > 0 {
				w.Errorf("got a delay of %v, want one of up to %v", d, c.limit)
			}
		})
	}
}
