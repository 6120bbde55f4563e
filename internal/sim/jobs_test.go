package sim

import (
	"reflect"
	"testing"
	"testing/cryptotest"

	"holdfast/internal/sim/spec"
	"holdfast/internal/sim/world"
	"holdfast/internal/state/core"
	"holdfast/internal/state/replica"
)

// onEntry calls fn for each entry, when the first member has applied it.
func (w *simulation) onEntry(fn func(replica.Applied)) {
	check, last := w.Observer.Applied, uint64(0)
	w.Observer.Applied = func(s *world.Server, a replica.Applied) {
		if check(s, a); a.Entry.Index > last {
			last = a.Entry.Index
			fn(a)
		}
	}
}

func runJobWorld(t *testing.T, seed uint64, met map[string]int, changes ...func(*spec.Setup)) {
	s := spec.Draw(seed)
	s.Jobs, s.Release, s.KeyClients, s.Clients = true, core.NewestVersion(), 0, min(s.Clients, 10)
	s.Confirms = seed%4 != 0
	for _, change := range changes {
		change(&s)
	}
	cryptotest.SetGlobalRandom(t, seed)
	w := newSimulation(s, nil)
	w.onEntry(func(a replica.Applied) { countJobs(met, a) })
	w.play()
	for _, what := range []world.Traffic{world.Confirmations, world.Confirmations + 1} { // and their answers
		damage := w.Net.Damage[what]
		met["confirmation lost"] += damage.Lost
		met["confirmation repeated"] += damage.Repeated
		met["confirmation delayed"] += damage.Delayed
	}
	for _, v := range w.Violations {
		t.Errorf("seed %d at %v: %s: %s", seed, v.At, v.Property, v.Why)
	}
}

// runJobWorlds runs the worlds of some seeds with jobs. Every way of ending a run must occur.
func runJobWorlds(t *testing.T, from, to uint64) {
	met := map[string]int{}
	for seed := from; seed < to; seed++ {
		runJobWorld(t, seed, met)
	}
	for _, what := range []string{
		"succeeded", "failed", "lost", "refused", "refunded", "cleared", "forgotten",
		"Extend", "ConfirmRun", "SetTime", "SetJob", "RetireJob", "DismissFailures", "StartFailed", "ClearRuns",
	} {
		if met[what] == 0 {
			t.Errorf("never happened: %s", what)
		}
	}
	t.Log(met)
}

func countJobs(met map[string]int, a replica.Applied) {
	for i, r := range a.Did.Results {
		if r.Status == core.Done {
			met[reflect.TypeOf(a.Entry.Commands[i]).Name()]++
			if c, ok := a.Entry.Commands[i].(core.ConfirmRun); ok && c.Session != 0 {
				met["confirmation by frame"]++
			}
		} else if r.Refusal != nil && r.Refusal.Run != nil {
			met["refused"]++
		}
	}
	for _, e := range a.Did.Events {
		switch {
		case e.OnceFor == "" || e.Kind == core.EventGranted:
		case e.Kind == core.EventForgotten:
			met[map[core.Cause]string{core.CauseCancelled: "refunded", core.CauseOperator: "cleared", core.CauseExpired: "forgotten"}[e.Cause]]++
		case e.Cause == core.CauseCancelled:
			met["cancelled"]++
		case e.Cause != core.CauseReleased:
			met["lost"]++
		case e.Failed:
			met["failed"]++
		default:
			met["succeeded"]++
		}
	}
}

func TestJobWorlds(t *testing.T) { runJobWorlds(t, 0, 4) }

func TestConfirmationsOverABadNetwork(t *testing.T) {
	const percent, maxSeeds = 10_000, 40
	for what, rates := range map[string]spec.Rates{
		"confirmation lost":     {spec.Drop: 3 * percent},
		"confirmation repeated": {spec.Duplicate: 10 * percent},
		"confirmation delayed":  {spec.Delay: 2 * percent},
	} {
		met := map[string]int{}
		for seed := uint64(0); met[what] == 0 || met["confirmation by frame"] == 0; seed++ {
			if seed == maxSeeds {
				t.Fatalf("%s: the worlds had only %v", what, met)
			}
			runJobWorld(t, seed, met, func(s *spec.Setup) { s.Confirms, s.Rates = true, rates })
		}
	}
}

// A leader that was paused during a transfer dropped proposals when it resumed.
func TestLeaderPausedDuringATransfer(t *testing.T) { runJobWorld(t, 3792, map[string]int{}) }
