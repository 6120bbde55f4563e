package sim

import (
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"holdfast/internal/node/nodeloop"
	"holdfast/server/core"
)

// Followers without space answer heartbeats and drop entries, so the leader
// keeps its role and its entry stays in flight.
func TestStopDoesNotWaitForPeers(t *testing.T) {
	w := healthyRun(t)
	lead := w.leader()
	for _, s := range w.servers {
		if s != lead {
			s.disk.full[noGrowth]++
		}
	}
	w.run(w.now + 2*time.Second)
	lead.arrive(message{call: callCommand, cmd: core.Tick{}})
	if w.run(w.now + w.Tick); !lead.leading || len(lead.flights) == 0 {
		t.Fatal("no entry is stuck in flight")
	}
	loop := lead.loop
	lead.shutDown()
	if w.run(w.now + 5*nodeloop.ElectionTicks*w.Tick); !loop.Done() || loop.Err() != nil {
		t.Errorf("stopped %v, error %v, violations %v", loop.Done(), loop.Err(), w.judge.violations)
	}
}

func TestFollowerThatCannotWriteReportsNoQuorum(t *testing.T) {
	for name, fault := range map[string]func(d *disk, by int){
		"full": func(d *disk, by int) { d.full[noGrowth] += by },
		"hung": func(d *disk, by int) { d.hung += by },
	} {
		w := healthyRun(t)
		s := w.servers[slices.IndexFunc(w.servers, func(s *server) bool { return !s.leading })]
		for _, by := range []int{1, -1} {
			fault(s.disk, by)
			if w.run(w.now + 8*time.Second); s.loop.Health().NoQuorum != (by > 0) {
				t.Errorf("%s disk %v: %+v", name, by > 0, s.loop.Health())
			}
		}
	}
}

// healthyRun returns a simulation without faults after ten seconds.
func healthyRun(t *testing.T) *simulation {
	cryptotest.SetGlobalRandom(t, 7)
	s := Draw(7)
	s.Rates, s.Skew, s.Servers, s.Clients, s.Locks, s.Until = Rates{}, 0, 3, 6, 2, 10*time.Second
	s.TTL, s.Margin, s.Tick = 2*time.Second, 200*time.Millisecond, 50*time.Millisecond
	w := newSimulation(s, nil)
	w.live()
	return w
}
