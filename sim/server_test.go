package sim

import (
	"testing"
	"time"

	"holdfast/internal/nodeloop"
	"holdfast/server/core"
)

// Followers without space answer heartbeats and drop entries, so the leader
// keeps its role and its entry stays in flight.
func TestStopDoesNotWaitForPeers(t *testing.T) {
	w, _ := dullWorld(t)
	lead := w.leader()
	for _, s := range w.servers {
		if s != lead {
			s.disk.full[noGrowth]++
		}
	}
	w.run(w.now + 2*time.Second)
	lead.arrive(message{call: callCommand, cmd: core.Tick{}})
	if w.run(w.now + w.Tick); !lead.leading || lead.flight == nil {
		t.Fatal("no entry is stuck in flight")
	}
	loop := lead.loop
	lead.shutDown()
	if w.run(w.now + 5*nodeloop.ElectionTicks*w.Tick); !loop.Done() || loop.Err() != nil {
		t.Errorf("stopped %v, error %v, violations %v", loop.Done(), loop.Err(), w.judge.violations)
	}
}
