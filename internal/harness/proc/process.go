// Package proc starts the child processes of tests, benchmarks and demonstrations.
// A [Process] is one run of a prepared command. A [Program] can be restarted, and
// collects its output.
//
// On Linux and macOS a child ends when this process dies, even if it is paused.
package proc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Environ returns this process's environment without the HOLDFAST_* settings, which
// are meant for the user's own servers. HOLDFAST_TEST_* variables stay: they tell a
// test binary which program to act as.
func Environ() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "HOLDFAST_") && !strings.HasPrefix(v, "HOLDFAST_TEST_")
	})
}

// A Process is a started command. It is safe for concurrent use.
type Process struct {
	cmd  *exec.Cmd
	done chan struct{}
	err  error // set before done is closed
}

// Start starts cmd and reaps it when it exits. If cmd.SysProcAttr is nil, the child
// gets its own process group, so that Ctrl-C reaches only this process.
//
// Use [StartPiped] instead of cmd.StdoutPipe, which loses unread output at the exit.
func Start(cmd *exec.Cmd) (*Process, error) { return start(cmd, syscall.SIGKILL) }

// start is [Start] with the signal that the child gets when this process dies.
func start(cmd *exec.Cmd, parentDeath syscall.Signal) (*Process, error) {
	if cmd.WaitDelay == 0 {
		cmd.WaitDelay = time.Second // a grandchild may keep the output open
	}
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = ownGroup()
	}
	p := &Process{cmd: cmd, done: make(chan struct{})}
	err := startBound(cmd, parentDeath, func() {
		if err := cmd.Wait(); !errors.Is(err, exec.ErrWaitDelay) {
			p.err = err
		}
		close(p.done)
	})
	if err != nil {
		return nil, err
	}
	return p, nil
}

// StartPiped is [Start] with pipes to the child's standard input and from its
// standard output. The caller closes both.
func StartPiped(cmd *exec.Cmd) (p *Process, stdin, stdout *os.File, err error) {
	childIn, stdin, err := os.Pipe()
	if err != nil {
		return nil, nil, nil, err
	}
	defer childIn.Close()
	stdout, childOut, err := os.Pipe()
	if err == nil {
		defer childOut.Close()
		cmd.Stdin, cmd.Stdout = childIn, childOut
		p, err = Start(cmd)
	}
	if err != nil {
		stdin.Close()
		stdout.Close()
		return nil, nil, nil, err
	}
	return p, stdin, stdout, nil
}

// StartReading is [StartPiped] with an empty standard input.
func StartReading(cmd *exec.Cmd) (p *Process, stdout *os.File, err error) {
	p, stdin, stdout, err := StartPiped(cmd)
	if err == nil {
		stdin.Close()
	}
	return p, stdout, err
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done is closed when the process has exited and its output has been copied.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the process has not exited. A nil Process is not running.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Wait waits for the exit, and returns an error unless the exit status is 0.
// Afterwards the command's ProcessState is set.
func (p *Process) Wait() error {
	<-p.done
	return p.err
}

// Signal sends a signal.
func (p *Process) Signal(sig os.Signal) error { return p.cmd.Process.Signal(sig) }

// Kill kills the process, even a paused one, and waits for the exit.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // it may have exited
	<-p.done
}

// Stop sends sig and calls [Process.WaitOrKill].
func (p *Process) Stop(sig os.Signal, timeout time.Duration) error {
	_ = p.Signal(sig) // it may have exited
	return p.WaitOrKill(timeout)
}

// WaitOrKill waits for an exit with any status. After the timeout it kills the
// process and returns an error.
func (p *Process) WaitOrKill(timeout time.Duration) error {
	select {
	case <-p.done:
		return nil
	case <-time.After(timeout):
		p.Kill()
		return fmt.Errorf("process %d did not exit within %v", p.PID(), timeout)
	}
}

// Pause sends SIGSTOP and calls [Process.WaitPaused].
func (p *Process) Pause(ctx context.Context) error {
	if err := p.Signal(sigStop); err != nil {
		return err
	}
	return p.WaitPaused(ctx)
}

// WaitPaused waits until the process is paused. It returns [os.ErrProcessDone] if
// the process exits first.
func (p *Process) WaitPaused(ctx context.Context) error {
	for !p.Paused() {
		select {
		case <-p.done:
			return os.ErrProcessDone
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(200 * time.Microsecond):
		}
	}
	return nil
}

// Paused reports whether a signal has stopped every thread of the process.
func (p *Process) Paused() bool { return p.Running() && stopped(p.PID()) }

// Resume continues a paused process.
func (p *Process) Resume() error { return p.Signal(sigCont) }
