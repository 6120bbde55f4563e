//go:build unix

// Package testchild runs the test binary again as a child process that a test
// can pause, resume and kill. The test's TestMain recognizes the child by an
// environment variable.
package testchild

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"

	"holdfast/internal/harness/proc"
)

// A Process is a running child. It is killed when the test ends.
type Process struct {
	*proc.Process
	t   testing.TB
	in  io.Writer
	out *bufio.Reader
}

// Start starts a child with additional NAME=value environment variables.
func Start(t testing.TB, env ...string) *Process {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stderr = append(proc.Environ(), env...), os.Stderr
	p, in, out, err := proc.StartPiped(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Kill()
		in.Close()
		out.Close()
	})
	return &Process{p, t, in, bufio.NewReader(out)}
}

// Send writes a line to the child's standard input.
func (p *Process) Send(line string) {
	p.t.Helper()
	_, err := fmt.Fprintln(p.in, line)
	p.check(err)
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
	p.t.Helper()
	rest, err := io.ReadAll(p.out)
	p.check(err)
	<-p.Done()
	return string(rest)
}

// Pause stops the child and waits until it is stopped.
func (p *Process) Pause() {
	p.t.Helper()
	p.check(p.Process.Pause(context.Background()))
}

// WaitPaused waits until the child is stopped, for example by [PauseSelf].
func (p *Process) WaitPaused() {
	p.t.Helper()
	p.check(p.Process.WaitPaused(context.Background()))
}

// Resume continues a paused child.
func (p *Process) Resume() {
	p.t.Helper()
	p.check(p.Process.Resume())
}

func (p *Process) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatalf("child %d: %v", p.PID(), err)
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
