package proc

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"time"
)

// timeout bounds the start and the stop of a program.
const timeout = 2 * time.Minute

// ErrRunning is the error of starting a program that is running.
var ErrRunning = errors.New("the program is already running")

// A Program is a command that can be started, stopped and started again. Its methods
// are safe for concurrent use. Its fields may be changed between starts.
type Program struct {
	Args    []string // the executable and its arguments
	Dir     string
	Env     []string // added to [Environ]
	Account Account
	// StopSignal is sent by Stop, and when this process dies. The default is SIGKILL.
	StopSignal syscall.Signal
	// LogFile is a file that the output is appended to. By default it is kept in memory.
	LogFile string
	// LogWriter receives the output instead. If it writes to LogFile, Output still works.
	LogWriter io.Writer

	output  Buffer
	mu      sync.Mutex
	process *Process
	stopped bool // the exit of process is expected
}

// Start starts the program, or returns [ErrRunning].
func (p *Program) Start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.process.Running() {
		return ErrRunning
	}
	cmd := exec.Command(p.Args[0], p.Args[1:]...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = p.Dir, append(Environ(), p.Env...), p.Account.attributes()
	switch {
	case p.LogWriter != nil:
		cmd.Stdout = p.LogWriter
	case p.LogFile != "":
		log, err := os.OpenFile(p.LogFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		defer log.Close()
		cmd.Stdout = log
	default:
		cmd.Stdout = &p.output
	}
	cmd.Stderr = cmd.Stdout
	process, err := start(cmd, cmp.Or(p.StopSignal, syscall.SIGKILL))
	if err != nil {
		return err
	}
	p.process, p.stopped = process, false
	return nil
}

// Run starts the program and waits for it to exit successfully.
func (p *Program) Run() error {
	if err := p.Start(); err != nil {
		return err
	}
	if err := p.Process().Wait(); err != nil {
		return p.failure(err.Error())
	}
	return nil
}

// Process returns the latest run of the program, or nil before the first.
func (p *Program) Process() *Process {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.process
}

// Running reports whether the program was started and has not exited.
func (p *Program) Running() bool { return p.Process().Running() }

// Err returns an error with the end of the output if the program has exited, and none
// of Stop, StopWith and Kill was called since its start.
func (p *Program) Err() error {
	p.mu.Lock()
	process, stopped := p.process, p.stopped
	p.mu.Unlock()
	if process == nil || stopped || process.Running() {
		return nil
	}
	return p.failure(fmt.Sprintf("exited unexpectedly (%v)", process.cmd.ProcessState))
}

// Await polls cond. It fails if the program exits or two minutes pass first.
func (p *Program) Await(what string, cond func() bool) error {
	deadline := time.After(timeout)
	for !cond() {
		select {
		case <-p.Process().Done():
			if cond() {
				return nil // it was the program's last act
			}
			return p.failure("exited during the wait for " + what)
		case <-deadline:
			return p.failure("timed out waiting for " + what)
		case <-time.After(20 * time.Millisecond):
		}
	}
	return nil
}

// AwaitOutput waits until the output has a match of pattern, and returns the first one.
func (p *Program) AwaitOutput(pattern *regexp.Regexp) (match string, err error) {
	err = p.Await("output that matches "+pattern.String(), func() bool {
		match = pattern.FindString(p.Output())
		return match != ""
	})
	return match, err
}

// Signal sends a signal to the running program.
func (p *Program) Signal(sig os.Signal) error { return p.Process().Signal(sig) }

// Stop is [Program.StopWith] with StopSignal.
func (p *Program) Stop() error { return p.StopWith(cmp.Or(p.StopSignal, syscall.SIGKILL)) }

// Kill is [Program.StopWith] with SIGKILL.
func (p *Program) Kill() { _ = p.StopWith(os.Kill) }

// StopWith sends sig and waits for the exit. After two minutes it kills the program
// and returns an error. It does nothing if the program is not running.
func (p *Program) StopWith(sig os.Signal) error {
	p.mu.Lock()
	process := p.process
	p.stopped = true
	p.mu.Unlock()
	if !process.Running() {
		return nil
	}
	if err := process.Stop(sig, timeout); err != nil {
		return p.failure(err.Error())
	}
	return nil
}

// Output returns what the program has printed, over all its starts.
func (p *Program) Output() string {
	if p.LogFile == "" {
		return p.output.String()
	}
	text, _ := os.ReadFile(p.LogFile) // missing before the first start
	return string(text)
}

// Tail returns the end of [Program.Output], for an error message.
func (p *Program) Tail() string {
	output := p.Output()
	return strings.TrimSpace(strings.ToValidUTF8(output[max(0, len(output)-4000):], ""))
}

func (p *Program) failure(what string) error {
	return fmt.Errorf("%s: %s\n%s", filepath.Base(p.Process().cmd.Args[0]), what, p.Tail())
}
