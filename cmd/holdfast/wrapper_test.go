package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/internal/base/platform/proctable"
)

// fakeRunCommand runs a wrapper under a lease that needs no service:
// TTL GRACE FILE CMD ARG…. The lease is renewed continuously until FILE exists.
const fakeRunCommand = "__fakerun"

// forever is a FILE for fakeRunCommand that never exists.
const forever = ""

func fakeRun(args []string) int {
	var d [2]time.Duration
	for i := range d {
		var err error
		if d[i], err = time.ParseDuration(args[i]); err != nil {
			panic(err)
		}
	}
	path, err := supervise.LookPath(args[3])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return err.(*supervise.ExecError).Code
	}
	l := &fakeLease{ttl: d[0], until: args[2], expiry: time.Now().Add(d[0])}
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	time.AfterFunc(l.Deadline(), l.expire)
	tell := diag.NewAsyncWriter(os.Stderr)
	end := supervise.Run(supervise.Command{
		Path: path, Args: args[3:], Env: os.Environ(), Grace: d[1],
		Lease: l, Signals: supervise.Notify(), Logf: tell.Printf, Explain: error.Error,
	})
	tell.Printf("survivors: %s", proctable.Format(end.Survivors))
	if end.Lost != nil {
		tell.Printf("lost: %v", end.Lost)
		end.Code = exit.Lost
	}
	if end.Err != nil {
		tell.Printf("error: %v", end.Err)
		end.Code = exit.Failure
		if e, ok := errors.AsType[*supervise.ExecError](end.Err); ok {
			end.Code = e.Code
		}
	}
	tell.Close()
	return end.Code
}

type fakeLease struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	ttl    time.Duration
	until  string // the file that ends the renewals

	mu     sync.Mutex
	expiry time.Time
}

func (l *fakeLease) Deadline() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, err := os.Stat(l.until); err != nil {
		l.expiry = time.Now().Add(l.ttl)
	}
	return max(0, time.Until(l.expiry))
}

func (l *fakeLease) Context() context.Context { return l.ctx }

func (l *fakeLease) expire() {
	if left := l.Deadline(); left > 0 {
		time.AfterFunc(left, l.expire)
		return
	}
	l.cancel(errors.New("the lease ran out"))
}

// fake starts a wrapper whose lease is renewed for ever.
func fake(t *testing.T, argv ...string) *program {
	t.Helper()
	return start(t, nil, append([]string{fakeRunCommand, "30s", "2s", forever}, argv...)...)
}

func TestWrapperExitCodes(t *testing.T) {
	t.Parallel()
	fake(t, "true").expect(0)
	fake(t, "sh", "-c", "exit 7").expect(7)
	fake(t, "sh", "-c", "kill -9 $$").expect(137)
	fake(t, "sh", "-c", "kill -TERM $$").expect(143)
}

// killAtEnd kills a process when the test ends. By then its ID may belong to another test's process.
func killAtEnd(t *testing.T, pid int) {
	if p, ok := proctable.Get(pid); ok {
		t.Cleanup(func() { _ = p.Signal(os.Kill) })
	}
}

// guardOf finds the guardian of a wrapper.
func guardOf(t *testing.T, wrapper int) int {
	t.Helper()
	guard := 0
	eventually(t, "a guardian", func() bool {
		all, err := proctable.List()
		if err != nil {
			return false
		}
		for _, p := range all {
			if p.Parent != wrapper {
				continue
			}
			if args, _ := proctable.Args(p.PID); len(args) > 1 && args[1] == supervise.GuardCommand {
				guard = p.PID
			}
		}
		return guard != 0
	})
	return guard
}

// family starts a command with a child and a grandchild in its group, and
// returns the processes' IDs.
func family(t *testing.T, startIt func(argv ...string) *program) (p *program, pids []int) {
	t.Helper()
	dir := t.TempDir()
	a, b, c := filepath.Join(dir, "a"), filepath.Join(dir, "b"), filepath.Join(dir, "c")
	p = startIt("sh", "-c", `echo $$ >"$1"; sh -c 'echo $$ >"$1"; sleep 1000 & echo $! >"$2"; wait' x "$2" "$3" & wait`, "x", a, b, c)
	return p, []int{pidFrom(t, a), pidFrom(t, b), pidFrom(t, c)}
}

// Whoever is killed, the whole group ends (F2), also if the other is stopped
// and can do nothing.
func TestGroupDiesWithWrapperOrGuardian(t *testing.T) {
	t.Parallel()
	for name, kill := range map[string]func(wrapper, guard int){
		"wrapper":                   func(w, g int) { unix.Kill(w, unix.SIGKILL) },
		"guardian":                  func(w, g int) { unix.Kill(g, unix.SIGKILL) },
		"wrapper, guardian stopped": func(w, g int) { unix.Kill(g, unix.SIGSTOP); unix.Kill(w, unix.SIGKILL) },
		"guardian, wrapper stopped": func(w, g int) { unix.Kill(w, unix.SIGSTOP); unix.Kill(g, unix.SIGKILL) },
		"both, wrapper first":       func(w, g int) { unix.Kill(w, unix.SIGKILL); unix.Kill(g, unix.SIGKILL) },
		"both, guardian first":      func(w, g int) { unix.Kill(g, unix.SIGKILL); unix.Kill(w, unix.SIGKILL) },
		"both, stopped before": func(w, g int) {
			unix.Kill(g, unix.SIGSTOP)
			unix.Kill(w, unix.SIGSTOP)
			unix.Kill(g, unix.SIGKILL)
			unix.Kill(w, unix.SIGKILL)
		},
		"wrapper, by a segmentation": func(w, g int) { unix.Kill(w, unix.SIGSEGV) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, pids := family(t, func(argv ...string) *program { return fake(t, argv...) })
			guard := guardOf(t, p.cmd.Process.Pid)
			killAtEnd(t, guard)
			kill(p.cmd.Process.Pid, guard)
			gone(t, pids...)
			if name == "guardian" {
				p.expect(137).says("guardian process", "was killed by SIGKILL; killing the command")
			}
		})
	}
}

// Arguments that only just fit are refused by name, not by a process's.
func TestArgumentsTooLong(t *testing.T) {
	t.Parallel()
	// With a stack of 512 KiB the kernel takes 128 KiB of arguments and
	// environment. The guardian's arguments have the command's path beside
	// the command line, so there is a length that fits the wrapper only.
	dir := filepath.Join(t.TempDir(), strings.Repeat("d", 250))
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("/bin/true", filepath.Join(dir, "truth")); err != nil {
		t.Fatal(err)
	}
	refused := false
	for n := 130 << 10; n > 100<<10 && !refused; n -= 50 {
		p := newProgram(t, nil)
		p.cmd = exec.Command("sh", "-c", `ulimit -s 512; exec "$0" "$@"`, binary(t),
			fakeRunCommand, "30s", "2s", forever, "truth", strings.Repeat("x", n/2), strings.Repeat("x", n/2))
		p.cmd.Env = []string{binaryVariable + "=1", "PATH=" + dir}
		p.cmd.Stderr = p.stderr
		if code := p.start().wait(); code == exit.NotExecutable && strings.Contains(p.stderr.String(), "holdfast:") {
			p.says("too long for the system")
			refused = true
		} else if code == 0 {
			break
		}
	}
	if !refused {
		t.Error("no length of arguments was refused")
	}
}

// Those that outlive the command in its group are waited for, then ended.
func TestLingeringGroup(t *testing.T) {
	t.Parallel()
	t.Run("ends by itself", func(t *testing.T) {
		t.Parallel()
		out := filepath.Join(t.TempDir(), "out")
		fake(t, "sh", "-c", `(sleep 0.5; echo late >"$1") & exit 4`, "x", out).expect(4)
		if readFile(out) != "late\n" {
			t.Error("the wrapper did not wait for the rest of the group")
		}
	})
	t.Run("is ended", func(t *testing.T) {
		t.Parallel()
		pidFile := filepath.Join(t.TempDir(), "pid")
		p := start(t, nil, fakeRunCommand, "30s", "2s", forever, "sh", "-c", `sleep 1004 & echo $! >"$1"; exit 5`, "x", pidFile)
		pid := pidFrom(t, pidFile)
		p.expect(5).says("still running", "sleep 1004")
		gone(t, pid)
	})
}

// Signals are forwarded once, to the whole group.
func TestSignalsAreForwardedOnce(t *testing.T) {
	t.Parallel()
	for _, s := range []syscall.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2, unix.SIGWINCH} {
		t.Run(unix.SignalName(s), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			out, end := filepath.Join(dir, "out"), filepath.Join(dir, "end")
			script := `trap 'echo got >>"$1"' ` + fmt.Sprint(int(s)) + `; echo ready >>"$1"; while ! [ -e "$2" ]; do read -t 0.05 _ </dev/zero || :; done; exit 9`
			p := fake(t, "bash", "-c", script, "x", out, end)
			eventually(t, "the trap", func() bool { return readFile(out) == "ready\n" })
			p.signal(s)
			eventually(t, "the signal", func() bool { return strings.Contains(readFile(out), "got") })
			if err := os.WriteFile(end, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			p.expect(9)
			if got := readFile(out); got != "ready\ngot\n" {
				t.Errorf("the command saw %q, want the signal once", got)
			}
		})
	}
}

// Descriptors above 2 that the user lets the command inherit reach it under
// their numbers, and holdfast's own do not.
func TestDescriptorsPass(t *testing.T) {
	t.Parallel()
	file, err := os.CreateTemp(t.TempDir(), "three")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	const script = `echo hello >&3; ls -l /proc/self/fd | sed 's/.* \([0-9]*\) -> .*/\1/'`
	alone := exec.Command("sh", "-c", script)
	alone.ExtraFiles = []*os.File{file}
	want, err := alone.Output()
	if err != nil {
		t.Fatal(err)
	}
	p := newProgram(t, nil, fakeRunCommand, "30s", "2s", forever, "sh", "-c", script)
	p.cmd.ExtraFiles = []*os.File{file}
	p.start().expect(0)
	if readFile(file.Name()) != "hello\nhello\n" {
		t.Error("descriptor 3 did not reach the command")
	}
	if got := p.stdout.String(); got != string(want) {
		t.Errorf("the command has the descriptors %q, alone it has %q", got, want)
	}
}

// What is ignored stays ignored, for the command too (nohup).
func TestIgnoredSignalsStayIgnored(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ready, end := filepath.Join(dir, "ready"), filepath.Join(dir, "end")
	p := newProgram(t, nil)
	p.cmd = exec.Command("sh", "-c", `trap '' HUP; exec "$@"`, "x", binary(t), fakeRunCommand, "30s", "2s", forever,
		"bash", "-c", `echo $$ >"$2"; `+untilFile+`exit 3`, "x", end, ready)
	p.start()
	pid := pidFrom(t, ready)
	p.signal(unix.SIGHUP)
	kill(pid, unix.SIGHUP)
	// What the tests themselves were started with is inherited too, so the
	// command is compared with one that runs without holdfast.
	alone, err := exec.Command("sh", "-c", `trap '' HUP; exec bash -c 'echo "$(cat /proc/$$/status)"'`).Output()
	if err != nil {
		t.Fatal(err)
	}
	if got, want := ignored(t, readFile(fmt.Sprintf("/proc/%d/status", pid))), ignored(t, string(alone)); got != want {
		t.Errorf("the command ignores the signals %x: want %x, as without holdfast", got, want)
	}
	create(t, end)
	p.expect(3)
}

// ignored reads which signals a process ignores, without SIGPIPE: a Go program
// cannot tell that it was started with that one ignored, and other tests of this
// process ignore it at any time.
func ignored(t *testing.T, status string) (mask uint64) {
	t.Helper()
	_, rest, _ := strings.Cut(status, "SigIgn:")
	if _, err := fmt.Sscanf(rest, "%x", &mask); err != nil {
		t.Fatalf("%v: %s", err, status)
	}
	return mask &^ (1 << (unix.SIGPIPE - 1))
}

func TestExecFailures(t *testing.T) {
	t.Parallel()
	fake(t, writeExecutable(t, "no program\x00")).expect(exit.NotExecutable).says("not executable", "#!")
}

// The standard output's reader sees its end when the command closes it, not
// only when the wrapper ends.
func TestOutputEndsWithTheCommands(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	p := newProgram(t, nil, fakeRunCommand, "30s", "2s", forever, "sh", "-c", `echo all; exec >&-; exec 2>&-; sleep 1000`)
	p.cmd.Stdout = w
	p.start()
	w.Close()
	done := make(chan string, 1)
	go func() {
		var all [16]byte
		n, total := 0, ""
		for err := error(nil); err == nil; {
			n, err = r.Read(all[:])
			total += string(all[:n])
		}
		done <- total
	}()
	select {
	case got := <-done:
		if got != "all\n" {
			t.Errorf("read %q", got)
		}
	case <-time.After(patience):
		t.Fatal("the pipe did not end although the command closed it")
	}
}
