package main

import (
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
)

func TestLockReopen(t *testing.T) {
	t.Parallel()
	s := dev(t)
	job := []string{"run", "billing/run", "--once-per", "9600h", "--label", "team-a", "--", "true"}
	prints := func(p *program, texts ...string) {
		t.Helper()
		for _, want := range texts {
			if got := p.stdout.String(); !strings.Contains(got, want) {
				t.Errorf("printed %q, want %q in it", got, want)
			}
		}
	}
	run(t, exit.Missing, s.on(), "lock", "reopen", "billing/run").says("not closed")
	run(t, 0, s.on(), job...)
	run(t, exit.Conflict, s.on(), job...)
	prints(run(t, 0, s.on(), "lock", "get", "billing/run"), `"team-a" on `, "holdfast lock reopen billing/run --server "+s.addr)
	prints(run(t, 0, s.on(), "lock", "get", "billing/run", "-o", "json"), `"closed_by":`, `"reopen_command":`)
	prints(run(t, 0, s.on(), "lock", "reopen", "billing/run"), "reopened")
	prints(run(t, 0, s.on(), "audit", "-o", "json"), `"reopen"`, "team-a")
	run(t, 0, s.on(), job...)
	prints(run(t, 0, s.on(), "lock", "reopen", "billing/run", "--lock-delay", "1h"), "after its lock-delay")
	run(t, exit.Conflict, s.on(), "lock", "reopen", "billing/run").says("cannot be shortened")
}
