// Package proc runs the servers that tests start. It collects their output,
// waits until they are ready, and on Linux has the kernel end them when the test
// binary dies.
package proc

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// timeout bounds the start and the stop of a server.
const timeout = 2 * time.Minute

// A Program is a program that can be started, stopped and started again.
type Program struct {
	Args    []string // the program and its arguments
	Dir     string
	Env     []string // added to this process's environment
	Account Account
	// StopSignal ends the program at once. The default is SIGKILL.
	StopSignal syscall.Signal

	cmd    *exec.Cmd
	exited chan struct{}
	output buffer
}

// Start starts the program, which must not be running.
func (p *Program) Start() error {
	if p.StopSignal == 0 {
		p.StopSignal = syscall.SIGKILL
	}
	cmd := exec.Command(p.Args[0], p.Args[1:]...)
	cmd.Dir, cmd.Env = p.Dir, append(os.Environ(), p.Env...)
	cmd.Stdout, cmd.Stderr = &p.output, &p.output
	cmd.WaitDelay = time.Second // a child of the server may keep the output open
	cmd.SysProcAttr = p.Account.attributes(p.StopSignal)
	started, exited := make(chan error), make(chan struct{})
	go func() {
		// The kernel sends the parent-death signal when this thread exits.
		runtime.LockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // Run reads the status from ProcessState
			close(exited)
		}
	}()
	if err := <-started; err != nil {
		return err
	}
	p.cmd, p.exited = cmd, exited
	return nil
}

// Run starts the program and waits for it to exit successfully.
func (p *Program) Run() error {
	if err := p.Start(); err != nil {
		return err
	}
	<-p.exited
	if !p.cmd.ProcessState.Success() {
		return p.failure(p.cmd.ProcessState.String())
	}
	return nil
}

// Running reports whether the program was started and has not exited.
func (p *Program) Running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return p.cmd != nil
	}
}

// Await polls cond. It fails if the program exits or two minutes pass first.
func (p *Program) Await(what string, cond func() bool) error {
	deadline := time.After(timeout)
	for !cond() {
		select {
		case <-p.exited:
			return p.failure("exited during the wait for " + what)
		case <-deadline:
			return p.failure("timed out waiting for " + what)
		case <-time.After(20 * time.Millisecond):
		}
	}
	return nil
}

// Signal sends a signal to the running program.
func (p *Program) Signal(sig os.Signal) error { return p.cmd.Process.Signal(sig) }

// Stop sends StopSignal and waits for the exit. It does nothing if the program is
// not running.
func (p *Program) Stop() error {
	if !p.Running() {
		return nil
	}
	_ = p.Signal(p.StopSignal) // it may have just exited
	select {
	case <-p.exited:
		return nil
	case <-time.After(timeout):
		return p.failure("did not exit")
	}
}

// Output returns what the program has printed, over all its starts.
func (p *Program) Output() string {
	p.output.mu.Lock()
	defer p.output.mu.Unlock()
	return p.output.text.String()
}

func (p *Program) failure(what string) error {
	output := p.Output()
	return fmt.Errorf("%s: %s\n%s", filepath.Base(p.Args[0]), what, output[max(0, len(output)-4000):])
}

type buffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// Find looks for a program in PATH and then where Debian keeps servers. Its error
// names the Debian package to install.
func Find(name, debianPackage string) (string, error) {
	if path, err := exec.LookPath(name); err == nil {
		return path, nil
	}
	for _, dir := range []string{"/usr/sbin", "/usr/lib/postgresql/*/bin"} {
		if found, _ := filepath.Glob(filepath.Join(dir, name)); len(found) > 0 {
			return found[len(found)-1], nil
		}
	}
	return "", fmt.Errorf("%s not found (Debian: apt-get install %s)", name, debianPackage)
}

// TempDir creates a directory that the account owns, in memory if possible unless
// onDisk is set. Its path is short enough for a Unix socket.
func (a Account) TempDir(prefix string, onDisk bool) (dir string, err error) {
	if !onDisk {
		dir, err = os.MkdirTemp("/dev/shm", prefix)
	}
	if onDisk || err != nil {
		dir, err = os.MkdirTemp("", prefix)
	}
	if err != nil {
		return "", err
	}
	return dir, a.Own(dir)
}
