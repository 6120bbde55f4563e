//go:build integration

package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/base/platform/proctable"
)

// A detachedJob is a command whose steps leave its process group and ignore SIGTERM.
// All of them inherit a pipe, whose end shows that the last one has exited.
type detachedJob struct {
	*program
	pipe *os.File
}

// detachedSteps starts three steps; with $1 set, two more keep forking. All are bounded.
const detachedSteps = `step='trap "" TERM; echo >&3; exec sleep 90'
timeout 90 sh -c "$step" &
setsid sh -c "$step" &
(setsid sh -c "($step) &" &)
if [ -n "$1" ]; then
	setsid sh -c 'trap "" TERM; for i in $(seq 300); do setsid sleep 90 & sleep 0.01; done' &
	hop='trap "" TERM; [ $1 = 0 ] && exec sleep 90; setsid sh -c "$0" "$0" $(($1-1)) &'
	sh -c "$hop" "$hop" 1000
fi
wait`

func startDetached(t *testing.T, env []string, forking string, args ...string) detachedJob {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	p := newProgram(t, env, append(args, "sh", "-c", "exec 3>&0 </dev/null; "+detachedSteps, "sh", forking)...)
	p.cmd.Stdin = w // unlike other descriptors, holdfast run keeps no copy of this one
	p.start()
	w.Close()
	_ = r.SetReadDeadline(time.Now().Add(patience))
	if _, err := io.ReadFull(r, make([]byte, 3)); err != nil {
		t.Fatalf("the steps did not start: %v; stderr %q", err, p.stderr)
	}
	return detachedJob{p, r}
}

func (j detachedJob) allExited() bool {
	fds := []unix.PollFd{{Fd: int32(j.pipe.Fd())}}
	_, _ = unix.Poll(fds, 0)
	return fds[0].Revents&unix.POLLHUP != 0
}

// timeout, su -c and setsid make their own process groups, which a signal to the
// command's group does not reach.
func TestDescendantsEndBeforeTheLockPasses(t *testing.T) {
	t.Parallel()
	s := dev(t)
	for name, code := range map[string]int{"run/stop": 143, "run/hangup": 129, "run/loss": exit.Lost, "elect/stop": 0} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			command, event, _ := strings.Cut(name, "/")
			j := startDetached(t, s.on(), "fork", command, name, "--ttl", "30s", "--grace", "100ms", "--")
			steps := groupOf(t, j.cmd.Process.Pid, "timeout")
			next := start(t, s.on(), "run", name, "--", "test", "!", "-e", fmt.Sprint("/proc/", steps[0].PID))
			eventually(t, "a waiter", func() bool { l, _ := s.lock(t, name); return l.Waiters == 1 })
			switch event {
			case "stop":
				j.signal(unix.SIGTERM)
			case "hangup":
				j.signal(unix.SIGHUP)
			case "loss":
				run(t, 0, s.on(), "lock", "revoke", name, "--token", s.holds(t, name).Grant)
			}
			next.expect(0)
			if j.expect(code); !j.allExited() {
				t.Error("a descendant is still running")
			}
		})
	}
}

func TestDescendantsDieWithWrapperOrGuardian(t *testing.T) {
	t.Parallel()
	const stop, end = unix.SIGSTOP, unix.SIGKILL
	for name, c := range map[string]struct{ wrapper, guardian syscall.Signal }{
		"wrapper": {end, 0}, "guardian": {0, end}, "both": {end, end},
		"wrapper, guardian stopped": {end, stop}, "guardian, wrapper stopped": {stop, end},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			forking := "fork"
			if name == "both" {
				forking = ""
			}
			j := startDetached(t, nil, forking, fakeRunCommand, "1h", "1s", forever)
			wrapper := j.cmd.Process.Pid
			guardian := guardOf(t, wrapper)
			if name == "both" { // only the groups that the guardian has seen are covered
				eventually(t, "the lifeline and three tripwires", func() bool { return asyncDescriptors(guardian) >= 1+3*2 })
			}
			waitForDroppedStdin(t, wrapper)
			if c.guardian != 0 {
				kill(guardian, stop)
			}
			kill(wrapper, c.wrapper)
			if c.guardian == end {
				kill(guardian, end)
			}
			eventually(t, "all descendants to exit", j.allExited)
		})
	}
}

// waitForDroppedStdin waits until the wrapper has closed its copy of the job's pipe.
func waitForDroppedStdin(t *testing.T, wrapper int) {
	t.Helper()
	eventually(t, "the wrapper to drop stdin", func() bool {
		stdin, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/0", wrapper))
		return stdin == os.DevNull
	})
}

// asyncDescriptors counts the descriptors of a process that have O_ASYNC set.
func asyncDescriptors(pid int) (n int) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fdinfo/*", pid))
	for _, file := range files {
		var pos, mode int
		if _, err := fmt.Sscanf(readFile(file), "pos: %d\nflags: %o", &pos, &mode); err == nil && mode&unix.O_ASYNC != 0 {
			n++
		}
	}
	return n
}

func TestElectEndsDaemonsWithTheTerm(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "pid")
	run(t, 0, dev(t).on(), "elect", "e", "--stop-on-success", "--", "sh", "-c",
		`setsid sh -c 'echo $$ >"$0"; exec sleep 90' "$0" & until [ -s "$0" ]; do sleep 0.01; done`, file)
	if alive(pidFrom(t, file)) {
		t.Error("the daemon outlived the term")
	}
}

// A shell that execs holdfast leaves it children that are not the command's.
func TestInheritedChildrenAreSpared(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "pid")
	p, pids := family(t, func(argv ...string) *program {
		p := newProgram(t, nil, append([]string{fakeRunCommand, "1h", "1s", forever}, argv...)...)
		p.cmd.Path, p.cmd.Args = "/bin/sh", append([]string{"sh", "-c", `sleep 90 >&- 2>&- & echo $! >"$0"; exec "$@"`, file}, p.cmd.Args...)
		return p.start()
	})
	inherited := pidFrom(t, file)
	killAtEnd(t, inherited)
	kill(guardOf(t, p.cmd.Process.Pid), unix.SIGKILL)
	if p.expect(137); !alive(inherited) || slices.ContainsFunc(pids, alive) {
		t.Error("want the command's processes killed, and no others")
	}
}

func isStopped(pid int) bool {
	p, _ := proctable.Get(pid)
	return p.Stopped()
}

// Without a terminal, no shell would continue a wrapper that stopped with its command.
func TestRunKeepsRenewingWhileItsCommandIsStopped(t *testing.T) {
	t.Parallel()
	s, file := dev(t), filepath.Join(t.TempDir(), "pid")
	p := newProgram(t, s.on(), "run", "l", "--ttl", "6s", "--", "sh", "-c", `echo $$ >"$0"; kill -TSTP $$; exit 5`, file)
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // an orphaned group cannot stop
	p.start()
	pid := pidFrom(t, file)
	eventually(t, "the command to stop", func() bool { return isStopped(pid) })
	stoppedAt := s.holds(t, "l").HeldMS
	eventually(t, "a later renewal", func() bool {
		if isStopped(p.cmd.Process.Pid) {
			t.Fatal("the wrapper stopped")
		}
		h := s.holds(t, "l")
		return h.LastRenewalMS != nil && h.HeldMS-*h.LastRenewalMS > stoppedAt+500
	})
	kill(pid, unix.SIGCONT)
	p.expect(5)
}

// A script that handles Ctrl-C and exits with 1 looks like any other exit.
func TestStepsDoNotOutliveTheCommand(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "pid")
	run(t, 1, nil, fakeRunCommand, "1h", "100ms", forever, "sh", "-c",
		`timeout 90 sh -c 'trap "" TERM; echo $$ >"$0"; exec sleep 90' "$0" & until [ -s "$0" ]; do sleep 0.01; done; exit 1`, file)
	if alive(pidFrom(t, file)) {
		t.Error("the step outlived the command")
	}
}

// C55: a process that left the group is reported, with its ID and command.
func TestSurvivorsAreReported(t *testing.T) {
	t.Parallel()
	pidFile := filepath.Join(t.TempDir(), "pid")
	p := fake(t, "sh", "-c", `setsid sh -c 'echo $$ >"$1"; exec sleep 1003' x "$1" & while ! grep -qsx sleep "/proc/$(cat "$1" 2>/dev/null)/comm"; do sleep 0.01; done; sleep 0.3`, "x", pidFile)
	pid := pidFrom(t, pidFile)
	killAtEnd(t, pid)
	p.expect(0).says(fmt.Sprintf("survivors: %d (sleep 1003)", pid))
	if !alive(pid) {
		t.Error("the process that left the group was killed")
	}
}
