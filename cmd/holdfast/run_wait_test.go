//go:build integration

package main

import (
	"path/filepath"
	"syscall"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/internal/harness/port"
)

// quiet checks that the program has printed nothing.
func (p *program) quiet() {
	p.t.Helper()
	if p.stdout.String() != "" || p.stderr.String() != "" {
		p.t.Errorf("holdfast %q: stdout %q, stderr %q, want no output", p.cmd.Args[1:], p.stdout, p.stderr)
	}
}

// A blocked deploy looked hung, and cron mailed the advice of every host that skipped.
func TestWaitingRunNamesTheHolderUnlessItMaySkip(t *testing.T) {
	t.Parallel()
	s, end := dev(t), filepath.Join(t.TempDir(), "end")
	job := func(args ...string) []string {
		return append([]string{"run", "job", "--ttl", "5m", "--once-per", "1h", "--retry-failed"}, args...)
	}
	holder := start(t, s.on(), job("--label", "release 7", "--", "bash", "-c", untilFile, "x", end)...)
	grant := s.holds(t, "job").Grant
	skipper := start(t, s.on(), job("--conflict-exit-code", "0", "--", "echo", "ran")...)
	s.queued(t, "job", 1)
	waiter := start(t, s.on(), job("--", "true")...).says(`waiting for lock "job": it is held by "release 7"`, "(grant "+grant+")")
	run(t, 0, s.on(), job("--conflict-exit-code", "0", "--no-wait", "--", "echo", "ran")...).quiet()
	run(t, 0, s.on(), job("--conflict-exit-code", "0", "--wait", "2s", "--", "echo", "ran")...).quiet()
	// A disagreement about the permits is a mistake, not a skip.
	run(t, exit.Conflict, s.on(), "run", "job", "--limit", "2", "--conflict-exit-code", "0", "--", "true").says("limit")
	create(t, end)
	holder.expect(0)
	waiter.expect(exit.Conflict).says("is closed")
	skipper.expect(0).quiet()
}

// --wait began only after connecting, which gave up after five seconds.
func TestWaitCoversAServerThatStartsLate(t *testing.T) {
	t.Parallel()
	addr := port.For(t)
	env := []string{remote.EnvServer + "=" + addr}
	patient := start(t, env, "run", "a", "--wait", "10m", "--", "true")
	stopped := start(t, env, "run", "a", "--wait", "10m", "--", "true")
	run(t, exit.Unreachable, env, "run", "a", "--wait", "8s", "--", "true").says("connection refused")
	stopped.says("still trying").signal(syscall.SIGTERM)
	stopped.expect(exit.Signal + int(syscall.SIGTERM))
	patient.says("still trying, within --wait 10m")
	startService(t, "dev", "--listen", addr)
	patient.expect(0)
}
