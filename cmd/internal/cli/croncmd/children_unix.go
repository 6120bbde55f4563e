//go:build linux || darwin

package croncmd

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"holdfast/cmd/internal/cli/cronlink"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/internal/base/platform"
)

// children starts the runs, and handles this process's signals.
//
// It alone waits for processes. As process 1 it must reap orphans, and a second waiter could take a
// run's status from the first.
type children struct {
	args, command []string // of each run, before and after its "--"
	logf          func(format string, args ...any)

	signals chan os.Signal
	exits   chan os.Signal
	closed  chan struct{}

	mu    sync.Mutex
	pid   int // of the run, until it is reaped; otherwise 0
	ended chan syscall.WaitStatus
}

// watchSignals returns a context that ends with the first stop signal.
func watchSignals(ctx context.Context, logf func(string, ...any)) (context.Context, *children) {
	c := &children{
		logf: logf, signals: make(chan os.Signal, 8), exits: make(chan os.Signal, 1),
		closed: make(chan struct{}), ended: make(chan syscall.WaitStatus, 1),
	}
	for _, s := range []os.Signal{
		syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2,
	} {
		if !signal.Ignored(s) { // as under nohup
			signal.Notify(c.signals, s)
		}
	}
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // survive a closed stderr
	signal.Notify(c.exits, syscall.SIGCHLD)
	ctx, stop := context.WithCancel(ctx)
	go c.watch(stop)
	return ctx, c
}

func (c *children) close() {
	signal.Stop(c.signals)
	signal.Stop(c.exits)
	close(c.closed)
}

func (c *children) watch(stop context.CancelFunc) {
	defer stop()
	var stoppedAt time.Time
	c.reap() // an entry script may have left processes behind
	for {
		select {
		case <-c.closed:
			return
		case <-c.exits:
			c.reap()
		case received := <-c.signals:
			switch s := received.(syscall.Signal); {
			case !supervise.IsStopSignal(s):
				c.forward(s)
			case stoppedAt.IsZero():
				stoppedAt = time.Now()
				c.announceStop(s)
				stop()
			case time.Since(stoppedAt) >= supervise.RepeatInterval:
				c.forward(s)
			}
		}
	}
}

// reap collects the run if it has exited. Process 1 also collects all orphans.
func (c *children) reap() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		wanted := c.pid
		if os.Getpid() == 1 {
			wanted = -1
		} else if wanted == 0 {
			return
		}
		var status syscall.WaitStatus
		pid, _ := syscall.Wait4(wanted, &status, syscall.WNOHANG, nil)
		if pid <= 0 {
			return
		}
		if pid == c.pid {
			c.pid = 0
			c.ended <- status
		}
	}
}

func (c *children) forward(s syscall.Signal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pid != 0 {
		_ = syscall.Kill(c.pid, s) // it is not reaped yet, so the ID is still its own
	}
}

func (c *children) announceStop(s syscall.Signal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pid != 0 {
		c.logf("%s: stopping once a running command has finished; a second signal will be forwarded", output.SignalName(s))
	}
}

// run starts "holdfast run", and waits for it. The end of ctx ends it only before its command's start.
func (c *children) run(ctx context.Context, s start) result {
	link, err := cronlink.New(s.Order)
	if err != nil {
		return result{err: err}
	}
	defer link.Close()
	args := slices.Concat([]string{os.Args[0]}, c.args, []string{"--" + cronlink.Flag})
	if s.noWait || s.wait > 0 {
		args = append(args, "--wait="+s.wait.String())
	}
	if err := c.spawn(slices.Concat(args, []string{"--"}, c.command), link.Inherited); err != nil {
		return result{err: err}
	}
	defer context.AfterFunc(ctx, link.EndWait)()
	status := <-c.ended
	if status.Signaled() {
		return result{killedBy: output.SignalName(status.Signal())}
	}
	return result{hasStarted: link.HasStarted(), code: status.ExitStatus()}
}

// spawn starts this program again, and closes the files that it inherits.
func (c *children) spawn(args []string, inherited []*os.File) error {
	self, err := platform.Executable()
	if err != nil {
		return err
	}
	stdin, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	defer stdin.Close()
	files := []uintptr{stdin.Fd(), 1, 2}
	for _, f := range inherited {
		files = append(files, f.Fd())
		defer f.Close()
	}
	// In a session of its own, the run gets no signal that a terminal or timeout(1) sends to cron's group.
	attr := &syscall.ProcAttr{Env: os.Environ(), Files: files, Sys: &syscall.SysProcAttr{Setsid: true}}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pid, err = syscall.ForkExec(self, args, attr)
	return os.NewSyscallError("starting holdfast run", err)
}
