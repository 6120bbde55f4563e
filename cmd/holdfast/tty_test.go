//go:build integration

package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
	"holdfast/internal/harness/proc"
)

// A screen is a program on a terminal of its own.
type screen struct {
	*proc.Process
	t   *testing.T
	pty *os.File
	out *proc.Buffer
	cmd *exec.Cmd
}

func onTerminal(t *testing.T, argv ...string) *screen {
	t.Helper()
	s := &screen{t: t, out: &proc.Buffer{}, cmd: exec.Command(argv[0], argv[1:]...)}
	s.cmd.Env = append(os.Environ(), "PS1=ready> ", "TERM=dumb", "HISTFILE=", "TMPDIR="+t.TempDir())
	f, tty, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer tty.Close()
	t.Cleanup(func() { f.Close() })
	s.pty, s.Process = f, startOnTerminal(t, s.cmd, tty)
	go func() { _, _ = io.Copy(s.out, f) }()
	return s
}

// startOnTerminal starts a command in a new session with tty as its terminal.
func startOnTerminal(t *testing.T, cmd *exec.Cmd, tty *os.File) *proc.Process {
	t.Helper()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	return startProcess(t, cmd)
}

func (s *screen) keys(text string) {
	s.t.Helper()
	if _, err := s.pty.WriteString(text); err != nil {
		s.t.Fatal(err)
	}
}

func (s *screen) shows(text string) {
	s.t.Helper()
	s.showsTimes(text, 1)
}

func (s *screen) showsTimes(text string, n int) {
	s.t.Helper()
	ok := false
	defer func() {
		if !ok {
			s.t.Logf("the screen: %q", s.out)
		}
	}()
	eventually(s.t, fmt.Sprintf("%q, %d times, on the screen", text, n), func() bool { return strings.Count(s.out.String(), text) >= n })
	ok = true
}

func (s *screen) exits(code int) {
	s.t.Helper()
	eventually(s.t, "the end of the program", func() bool { return !s.Running() })
	if got := s.cmd.ProcessState.ExitCode(); got != code {
		s.t.Fatalf("exit code %d, want %d; the screen: %q", got, code, s.out)
	}
}

func fakeArgs(t *testing.T, argv ...string) []string {
	return append([]string{binary(t), fakeRunCommand, "30s", "2s", forever}, argv...)
}

// C59: the terminal passes through: the command is its foreground group.
func TestTerminalReadsAndSize(t *testing.T) {
	t.Parallel()
	s := onTerminal(t, fakeArgs(t, "sh", "-c", `test -t 0 -a -t 1 -a -t 2 && echo all three; read -r line </dev/tty; echo "got <$line>"; exit 6`)...)
	s.shows("all three")
	s.keys("hello\n")
	s.shows("got <hello>")
	s.exits(6)
}

// Ctrl-C reaches the command's group once, and holdfast waits for its end.
func TestTerminalInterrupt(t *testing.T) {
	t.Parallel()
	s := onTerminal(t, fakeArgs(t, "sleep", "1000")...)
	eventually(t, "the command", func() bool { return len(groupOf(t, s.cmd.Process.Pid, "sleep")) == 1 })
	s.keys("\x03")
	s.exits(130)

	count := filepath.Join(t.TempDir(), "count")
	s = onTerminal(t, fakeArgs(t, "bash", "-c", `trap 'echo INT >>"$1"' INT; echo armed; until [ -s "$1" ]; do read -t 0.05 _ <>/dev/null || :; done; for i in 1 2 3 4; do read -t 0.05 _ <>/dev/null || :; done; exit 4`, "x", count)...)
	s.shows("armed")
	s.keys("\x03")
	s.exits(4)
	if got := readFile(count); got != "INT\n" {
		t.Errorf("the command saw %q, want one interrupt", got)
	}
}

// Ctrl-Z without anybody who could continue the job does not strand it, as it
// would not without holdfast.
func TestTerminalStopWithoutShell(t *testing.T) {
	t.Parallel()
	s := onTerminal(t, fakeArgs(t, "sh", "-c", `echo begun; read -r line; echo "got <$line>"`)...)
	s.shows("begun")
	s.keys("\x1a")
	s.keys("on\n")
	s.shows("got <on>")
	s.exits(0)
}

// Ctrl-Z in a shell stops the job, fg continues it with the terminal.
func TestTerminalJobControl(t *testing.T) {
	t.Parallel()
	s := onTerminal(t, "bash", "--norc", "--noprofile", "--noediting", "-i")
	s.shows("ready> ")
	line := output.ShellQuote(binary(t)) + " " + fakeRunCommand + " 30s 2s '' "
	s.keys(line + "sh -c 'echo be''gun; read -r line; echo \"g''ot <$line>\"'\n")
	s.shows("begun")
	s.keys("\x1a")
	s.shows("Stopped")
	s.showsTimes("ready> ", 2)
	s.keys("echo shell has $((40+2))\n")
	s.shows("shell has 42")
	s.keys("fg\n")
	s.keys("back\n")
	s.shows("got <back>")
	// A command in a pipe gets the terminal when it asks for it.
	s.keys(line + "sh -c 'read -r line </dev/tty; echo \"pip''ed <$line>\"' | cat\n")
	eventually(t, "the command in the pipe", func() bool { return len(groupOf(t, s.cmd.Process.Pid, "sh")) == 1 })
	s.keys("more\n")
	s.shows("piped <more>")
	s.keys("exit 3\n")
	s.exits(3)
}

// A job that is stopped for longer than its lease is killed, not continued.
func TestTerminalStoppedPastTheLease(t *testing.T) {
	t.Parallel()
	mark, expire := filepath.Join(t.TempDir(), "mark"), filepath.Join(t.TempDir(), "expire")
	s := onTerminal(t, "bash", "--norc", "--noprofile", "--noediting", "-i")
	s.shows("ready> ")
	s.keys(output.ShellQuote(binary(t)) + " " + fakeRunCommand + " 3s 300ms " + expire + " bash -c 'trap \"\" TERM; echo be''gun; read -r line; echo late >" + mark + "'\n")
	s.shows("begun")
	shell := groupOf(t, s.cmd.Process.Pid, "bash")
	if len(shell) != 1 {
		t.Fatalf("%d commands, want 1", len(shell))
	}
	s.keys("\x1a")
	s.shows("Stopped")
	create(t, expire)
	gone(t, shell[0].PID)
	s.keys("fg\n")
	s.shows("lost:")
	s.keys("echo code $?; exit\n")
	s.shows(fmt.Sprintf("code %d", exit.Lost))
	if readFile(mark) != "" {
		t.Error("the command went on after its lease")
	}
}

// The terminal does not stop a wrapper that prints in the background (tostop).
func TestTerminalToStop(t *testing.T) {
	t.Parallel()
	s := onTerminal(t, "bash", "--norc", "--noprofile", "--noediting", "-i")
	s.shows("ready> ")
	s.keys("stty tostop\n")
	expire := filepath.Join(t.TempDir(), "expire") // created by the command
	s.keys(output.ShellQuote(binary(t)) + " " + fakeRunCommand + " 3s 300ms " + expire + " sh -c ': >" + expire + "; exec sleep 1000'\n")
	s.shows("SIGTERM")
	s.shows("lost:")
	s.keys("exit\n")
	s.exits(exit.Lost)
}

// SIGTSTP sent to the wrapper stops both processes, and SIGCONT continues both.
func TestStopSelfIsContinued(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "pid")
	p := newProgram(t, nil, fakeRunCommand, "1h", "2s", forever, "sh", "-c", `echo $$ >"$0"; exec sleep 1000`, file)
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // an orphaned group cannot stop
	p.start()
	pid := pidFrom(t, file)
	p.signal(unix.SIGTSTP)
	eventually(t, "both to stop", func() bool { return isStopped(pid) && isStopped(p.cmd.Process.Pid) })
	p.signal(unix.SIGCONT)
	eventually(t, "the command to continue", func() bool { return !isStopped(pid) })
	p.signal(unix.SIGTERM)
	p.expect(143)
}
