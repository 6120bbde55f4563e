package main

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/internal/base/platform/proctable"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// binaryVariable makes the test binary be holdfast: it then holds the same
// code with the same main, and the tests start it as a process of its own.
const binaryVariable = "HOLDFAST_TEST_IS_HOLDFAST"

// soakVariable selects the long forms of tests.
const soakVariable = "HOLDFAST_SOAK"

// plantedVariable names the active bug in a build with planted bugs.
const plantedVariable = "HOLDFAST_TEST_PLANTED"

// withServers runs the tests. Integration tests replace it to stop shared servers.
var withServers = func(run func() int) int { return run() }

func TestMain(m *testing.M) {
	if os.Getenv("HOLDFAST_PAIR_WRITER") != "" {
		os.Exit(m.Run()) // a writer of package pair is this test again
	}
	if os.Getenv(binaryVariable) != "" {
		if len(os.Args) > 1 && os.Args[1] == fakeRunCommand {
			os.Exit(fakeRun(os.Args[2:]))
		}
		main()
	}
	for _, e := range os.Environ() {
		if name, _, _ := strings.Cut(e, "="); strings.HasPrefix(name, "HOLDFAST_") && name != soakVariable && name != plantedVariable {
			os.Unsetenv(name) // the tests' own settings only
		}
	}
	os.Setenv(binaryVariable, "1")
	if os.Getenv("GOGC") == "" {
		os.Setenv("GOGC", "400") // most programs that the tests start live for a moment only
	}
	heedSignals()
	// The tests wait for leases and other processes, but more than this many starting
	// programs at a time would be late for leases of a second.
	testutil.RunInParallel(3)
	os.Exit(racesOfPrograms(func() int { return withServers(m.Run) }))
}

// heedSignals keeps what the tests start from ignoring signals only because the
// tests do, as under nohup: what is caught here has its usual effect after an exec.
func heedSignals() {
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
}

// binary is the path of holdfast.
func binary(t *testing.T) string {
	t.Helper()
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// patience is how long a test waits for what must come. It is no measure of
// anything: machines are slow.
const patience = testwait.Timeout

var eventually = testwait.Until

// A program is a started holdfast.
type program struct {
	*proc.Process // nil before start
	t             *testing.T
	cmd           *exec.Cmd
	stdout        *proc.Buffer
	stderr        *proc.Buffer
}

// newProgram prepares holdfast with arguments and further environment.
func newProgram(t *testing.T, env []string, args ...string) *program {
	t.Helper()
	p := &program{t: t, stdout: &proc.Buffer{}, stderr: &proc.Buffer{}}
	p.cmd = exec.Command(binary(t), args...)
	// What a program that is killed leaves behind is removed with the test's
	// own directory.
	p.cmd.Env = append(append(os.Environ(), "GOTRACEBACK=all", "TMPDIR="+t.TempDir()), env...)
	p.cmd.Stdout, p.cmd.Stderr = p.stdout, p.stderr
	return p
}

func (p *program) start() *program {
	p.t.Helper()
	if p.cmd.SysProcAttr == nil {
		p.cmd.SysProcAttr = &syscall.SysProcAttr{} // in the caller's process group, as in a script
	}
	p.Process = startProcess(p.t, p.cmd)
	return p
}

// startProcess starts a command, which is killed when the test ends.
func startProcess(t *testing.T, cmd *exec.Cmd) *proc.Process {
	t.Helper()
	p, err := proc.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

// start starts holdfast.
func start(t *testing.T, env []string, args ...string) *program {
	t.Helper()
	return newProgram(t, env, args...).start()
}

// wait waits for the end and returns the exit code; a program that a signal
// ended has the code that a shell would tell.
func (p *program) wait() int {
	p.t.Helper()
	select {
	case <-p.Done():
	case <-time.After(patience):
		_ = p.Stop(syscall.SIGABRT, patience) // tells where it hangs
		p.t.Fatalf("%v did not end; stdout %q, stderr %s", p.cmd.Args[1:], p.stdout, p.stderr)
	}
	if status, ok := p.cmd.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return 128 + int(status.Signal())
	}
	return p.cmd.ProcessState.ExitCode()
}

// ended reports whether the program has ended.
func (p *program) ended() bool { return !p.Running() }

// expect waits for the end and checks the exit code.
func (p *program) expect(code int) *program {
	p.t.Helper()
	if got := p.wait(); got != code {
		p.t.Fatalf("holdfast %q: exit code %d, want %d; stdout %q, stderr %q", p.cmd.Args[1:], got, code, p.stdout, p.stderr)
	}
	return p
}

// says checks that stderr has each text, or will have it soon.
func (p *program) says(texts ...string) *program {
	p.t.Helper()
	for _, text := range texts {
		said := func() bool { return strings.Contains(p.stderr.String(), text) }
		eventually(p.t, text+" on stderr", func() bool { return p.ended() || said() })
		if !said() {
			p.t.Errorf("holdfast %q: stderr %q, want it to say %q", p.cmd.Args[1:], p.stderr, text)
		}
	}
	return p
}

// runs waits until the program has started a command with this name. The service
// lists a holder earlier, when the holder may not yet know of its grant.
func (p *program) runs(command string) *program {
	p.t.Helper()
	eventually(p.t, "the start of "+command, func() bool { return len(groupOf(p.t, p.PID(), command)) > 0 })
	return p
}

// run runs holdfast to its end and checks the exit code.
func run(t *testing.T, code int, env []string, args ...string) *program {
	t.Helper()
	return start(t, env, args...).expect(code)
}

func (p *program) signal(s syscall.Signal) {
	p.t.Helper()
	if err := p.Signal(s); err != nil {
		p.t.Fatal(err)
	}
}

// readFile is the file's content, or "" while there is none.
func readFile(path string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	return string(b)
}

// pidFrom waits for a process ID in a file.
func pidFrom(t *testing.T, path string) int {
	t.Helper()
	var pid int
	eventually(t, "a process ID in "+filepath.Base(path), func() bool {
		text := readFile(path)
		if !strings.HasSuffix(text, "\n") {
			return false
		}
		_, err := fmt.Sscan(text, &pid)
		return err == nil
	})
	return pid
}

// alive reports whether a process is there and not a zombie.
func alive(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	p, ok := proctable.ParseStat(pid, stat)
	return ok && !p.Dead()
}

func gone(t *testing.T, pids ...int) {
	t.Helper()
	for _, pid := range pids {
		eventually(t, fmt.Sprintf("the end of process %d", pid), func() bool { return !alive(pid) })
	}
}

// groupOf lists the processes of a name below pid.
func groupOf(t *testing.T, pid int, name string) []proctable.Process {
	t.Helper()
	var found []proctable.Process
	for _, p := range proctable.Descendants(pid) {
		if p.Command == name {
			found = append(found, p)
		}
	}
	return found
}

func writeExecutable(t *testing.T, content string) string {
	t.Helper()
	// A process forked meanwhile would hold the file open, and exec would fail with ETXTBSY.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	path := filepath.Join(t.TempDir(), "job")
	if err := os.WriteFile(path, []byte(content), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}
