//go:build darwin || (linux && portable)

package stage

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"

	"holdfast/internal/platform/proctable"
)

// workerAttr keeps the terminal's signals from a worker.
func workerAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// killAtEOF replaces Linux's parent-death signal. It reads a process ID, and kills that
// process when its input closes. A paused worker could not do that for itself.
const killAtEOF = `trap '' HUP INT TERM; read -r pid || exit; read -r rest; kill -KILL "$pid"`

// startBound starts a command that is killed if this process dies. It calls wait, which
// must reap the command, in a new goroutine.
func startBound(cmd *exec.Cmd, wait func()) error {
	watcher := exec.Command("/bin/sh", "-c", killAtEOF)
	watcher.SysProcAttr = sweeperAttr()
	pipe, err := watcher.StdinPipe()
	if err != nil {
		return err
	}
	if err := watcher.Start(); err != nil {
		return err
	}
	dismiss := func() {
		_ = watcher.Process.Kill()
		_ = watcher.Wait()
	}
	if err := cmd.Start(); err != nil {
		dismiss()
		return err
	}
	fmt.Fprintln(pipe, cmd.Process.Pid)
	go func() {
		defer dismiss()
		wait()
	}()
	return nil
}

// standsStill reports whether the process is stopped.
func standsStill(pid int) bool {
	p, _ := proctable.Get(pid)
	return p.Stopped()
}

// unread returns 0 if the pipe is empty, 1 if it is not, and -1 if that is unknown.
func unread(pipe *os.File) int {
	n := -1
	if conn, err := pipe.SyscallConn(); err == nil {
		_ = conn.Control(func(fd uintptr) {
			if ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0); err == nil {
				n = ready
			}
		})
	}
	return n
}
