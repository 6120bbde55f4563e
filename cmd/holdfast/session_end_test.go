package main

import (
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
)

func TestSessionEnd(t *testing.T) {
	t.Parallel()
	s := dev(t)
	p := start(t, s.on(), "run", "e", "--ttl", "5s", "--grace", "200ms", "--", "sleep", "1000").runs("sleep")
	h := s.holds(t, "e")
	if out := run(t, 0, s.on(), "session", "end", h.Session).stdout.String(); !strings.Contains(out, h.Session+" ended") {
		t.Errorf("printed %q", out)
	}
	s.free(t, "e")
	p.expect(exit.Lost).says("session has ended")
	run(t, exit.Missing, s.on(), "session", "end", h.Session).says("no session " + h.Session)
}
