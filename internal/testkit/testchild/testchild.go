//go:build unix

// Package testchild runs the test binary again as a child process that a test
// can pause, resume and kill. The test's TestMain recognizes the child by an
// environment variable.
package testchild

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
)

// A Process is a running child. It is killed when the test ends.
type Process struct {
	t   testing.TB
	cmd *exec.Cmd
	in  io.Writer
	out *bufio.Reader
}

// Start starts a child with additional NAME=value environment variables.
func Start(t testing.TB, env ...string) *Process {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	p := &Process{t, cmd, in, bufio.NewReader(out)}
	t.Cleanup(p.Kill)
	return p
}

// Pid returns the child's process ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Send writes a line to the child's standard input.
func (p *Process) Send(line string) {
	p.t.Helper()
	if _, err := fmt.Fprintln(p.in, line); err != nil {
		p.t.Fatal(err)
	}
}

// Line returns the child's next line of output, which must start with prefix.
func (p *Process) Line(prefix string) string {
	p.t.Helper()
	line, err := p.out.ReadString('\n')
	if err != nil || !strings.HasPrefix(line, prefix) {
		p.t.Fatalf("the child printed %q, %v; want %q", line, err, prefix)
	}
	return strings.TrimSpace(line)
}

// Wait waits for the child to exit in any way and returns its remaining output.
func (p *Process) Wait() string {
	rest, _ := io.ReadAll(p.out) // fails only if the child was already waited for
	_ = p.cmd.Wait()
	return string(rest)
}

// Kill kills the child, even a paused one, and waits for it to exit.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // it may have exited
	p.Wait()
}

// Pause stops the child and waits until it is stopped.
func (p *Process) Pause() {
	p.t.Helper()
	p.signal(syscall.SIGSTOP)
	p.WaitPaused()
}

// Resume continues a paused child.
func (p *Process) Resume() { p.signal(syscall.SIGCONT) }

func (p *Process) signal(s os.Signal) {
	if err := p.cmd.Process.Signal(s); err != nil {
		p.t.Fatalf("send %v to the child: %v", s, err)
	}
}

// WaitPaused waits until the child is stopped, for example by [PauseSelf].
func (p *Process) WaitPaused() {
	p.t.Helper()
	if err := WaitStopped(p.Pid()); err != nil {
		p.t.Fatal(err)
	}
}

// WaitStopped waits until the kernel reports that the child pid is stopped.
func WaitStopped(pid int) error {
	for {
		var status syscall.WaitStatus
		_, err := syscall.Wait4(pid, &status, syscall.WUNTRACED, nil)
		if err == nil && !status.Stopped() {
			return fmt.Errorf("process %d exited instead of stopping: status %#x", pid, status)
		}
		if !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

// PauseSelf stops the calling process and returns when it is resumed. The
// kernel stops threads one by one, so the caller blocks until SIGCONT.
func PauseSelf() {
	resumed := make(chan os.Signal, 1)
	signal.Notify(resumed, syscall.SIGCONT)
	defer signal.Stop(resumed)
	_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	<-resumed
}
