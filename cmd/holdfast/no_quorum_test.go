//go:build integration

package main

import (
	"strings"
	"testing"

	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/remote"
)

// A member that answered was reported as unreachable, and scripts could not tell from
// cluster status that the quorum was gone.
func TestCommandsWithoutAQuorum(t *testing.T) {
	t.Parallel()
	p := newFleet(t, 3)
	env := []string{remote.EnvServer + "=" + p.Endpoints()}
	checked := func(code int) *program {
		var last *program
		eventually(t, "the exit code of cluster status --check", func() bool {
			last = start(t, env, "cluster", "status", "--check")
			return last.wait() == code
		})
		return last
	}
	checked(exit.OK)
	followers := p.followers()
	p.kill(followers[0])
	checked(exit.Failure).says("1 of 3 members")
	p.kill(followers[1])
	checked(exit.Unreachable).says("no leader")
	run(t, 0, env, "cluster", "status")
	for _, wait := range []string{"0", "8s"} {
		said := run(t, exit.Unreachable, env, "run", "a", "--wait", wait, "--", "true").says("answers, but has no leader", "majority").stderr.String()
		if strings.Contains(said, "reach") {
			t.Errorf("it says %q", said)
		}
	}
}
