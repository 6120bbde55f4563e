//go:build integration

package main

import (
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"holdfast/cmd/internal/cli/exit"
)

// setsid forks when it leads a process group, and run took its exit for the command's.
func TestRunAwaitsTheProgramOfSetsid(t *testing.T) {
	t.Parallel()
	s, dir := dev(t), t.TempDir()
	for key, command := range map[string][]string{
		"direct":  {"setsid", "sh", "-c", "exit 3"},
		"wrapped": {"env", "A=1", "setsid", "sh", "-c", "sleep 0.2; exit 3"},
		"script":  {"sh", "-c", "exec setsid sh -c 'exit 3'"},
		"waiting": {"setsid", "--wait", "sh", "-c", "exit 3"},
	} {
		run(t, 3, s.on(), onceFor(key, append([]string{"--"}, command...)...)...)
		run(t, exit.Conflict, s.on(), onceFor(key, "--", "true")...).says("failed")
	}
	run(t, 0, s.on(), onceFor("works", "--", "setsid", "true")...)

	pidFile := filepath.Join(dir, "pid")
	p := start(t, s.on(), onceFor("stopped", "--", "setsid", "sh", "-c", `echo $$ >"$0"; exec sleep 1000`, pidFile)...)
	pid := pidFrom(t, pidFile)
	s.holds(t, "job")
	p.says("waiting for the process that setsid has started")
	p.signal(syscall.SIGTERM)
	p.expect(128 + int(syscall.SIGTERM))
	gone(t, pid)

	run(t, 0, s.on(), onceFor("background", "--grace", "100ms", "--", "setsid", "sh", "-c", "(sleep 1; echo late) &")...).prints("late")

	// A script may still leave a daemon behind.
	const script = `setsid -f sh -c 'echo $$ >"$0"; exec sleep 1000' "$0" >/dev/null 2>&1; until [ -s "$0" ]; do sleep 0.02; done`
	// The guardian sees the end of setsid only when the daemon runs too.
	late := []string{"sh", "-c", `export GUARDIAN=$PPID; kill -STOP $GUARDIAN; exec "$@"`, "sh", "setsid"}
	prefixes := map[string][]string{"plain": nil, "forking": {"setsid"}, "waiting": {"setsid", "-w"}, "late": late}
	for name, prefix := range prefixes {
		pidFile = filepath.Join(dir, name)
		command := []string{"sh", "-c", script + `; [ -z "$GUARDIAN" ] || kill -CONT $GUARDIAN`, pidFile}
		run(t, 0, s.on(), slices.Concat([]string{"run", "job", "--"}, prefix, command)...)
		daemon := pidFrom(t, pidFile)
		killAtEnd(t, daemon)
		if !alive(daemon) {
			t.Errorf("%s: the daemon was ended", name)
		}
	}
}

// Laravel's schedule:run leaves its tasks in the background. The only advice was a flag that ends them.
func TestSetsidLetsBackgroundTasksGoOn(t *testing.T) {
	t.Parallel()
	s, dir := dev(t), t.TempDir()
	const script = `(sh -c 'echo $$ >"$0"; exec tail -f /dev/null' "$0"; true) >/dev/null 2>&1 &
		until [ -s "$0" ]; do sleep 0.02; done`
	pidFile := filepath.Join(dir, "pid")
	run(t, 0, s.on(), onceFor("k", "--", "setsid", "-w", "sh", "-c", script, pidFile)...).quiet()
	task := pidFrom(t, pidFile)
	killAtEnd(t, task)
	if !alive(task) {
		t.Error("the task was ended")
	}
}
