//go:build integration

package main

import (
	"fmt"
	"os"
	"testing"

	"holdfast/cmd/internal/cli/remote"
)

// Kill -9 of the leader under load, then of all nodes: no acknowledged grant is
// lost, tokens only rise, what was held and who waited is as before, no
// session of a living client ends, and all nodes have the same state.
//
// It is not parallel: its load would be one for the tests that measure times.
func TestLeaderKilledUnderLoad(t *testing.T) {
	p := newFleet(t, 3, "--log-level", "warn", "--snapshot-every", "100")
	defer p.hangUp()
	h := p.hold([]string{remote.EnvServer + "=" + p.Endpoints()})
	kills := 2
	if os.Getenv(soakVariable) != "" {
		kills = 40
	}
	for round := range kills {
		if round == kills-1 {
			p.kill(p.Nodes...)
			p.start(p.Nodes...)
			h.check("all killed")
			break
		}
		dead := p.leader()
		p.kill(dead)
		h.check(fmt.Sprintf("round %d: with two of three", round))
		p.start(dead)
		h.check(fmt.Sprintf("round %d: with all three", round))
	}
	h.release()
}
