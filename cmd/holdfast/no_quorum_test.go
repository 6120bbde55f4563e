//go:build integration

package main

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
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
	handle, end := filepath.Join(t.TempDir(), "handle"), filepath.Join(t.TempDir(), "end")
	token := run(t, 0, env, acquireHold("held", "1h", handle, "--wait", "1m")...).stdout.String()
	run(t, 0, env, acquireHold("released", "1h", handle+"2", "--wait", "1m")...)
	job := start(t, env, onceFor("monday", "--", "bash", "-c", untilFile, "x", end)...).runs("bash")
	stopped := start(t, env, "run", "stopped", "--ttl", "1h", "--once-for", "monday", "--", "sleep", "1000").runs("sleep")
	followers := p.followers()
	p.kill(followers[0])
	checked(exit.Failure).says("1 of 3 members")
	p.kill(followers[1])
	checked(exit.Unreachable).says("no leader")
	run(t, 0, env, "cluster", "status")
	create(t, end)
	stopped.signal(syscall.SIGTERM)
	hasty := start(t, env, "lock", "renew", "--handle", handle)
	renew := start(t, env, "lock", "renew", "--handle", handle, "--wait", "10m")
	release := start(t, env, "lock", "release", "--handle", handle+"2", "--wait", "10m")
	for _, wait := range []string{"0", "8s"} {
		said := run(t, exit.Unreachable, env, "run", "a", "--wait", wait, "--", "true").says("answers, but has no leader", "majority").stderr.String()
		if strings.Contains(said, "reach") {
			t.Errorf("it says %q", said)
		}
		_ = stopped.Signal(syscall.SIGTERM) // it may have ended
	}
	hasty.expect(exit.Unreachable).says("answers, but has no leader")
	renew.says("still trying")
	release.says("still trying")
	stopped.expect(exit.Signal + int(syscall.SIGTERM)).says("may not be recorded")
	p.start(followers...)
	renew.expect(0).prints(token)
	release.expect(0)
	job.expect(0).quiet()
	run(t, 0, env, "lock", "check", "job", "--succeeded-within", "1h")
	run(t, exit.Missing, env, "lock", "get", "released")
}
