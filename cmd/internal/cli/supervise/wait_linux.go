//go:build !portable

package supervise

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/internal/base/platform"
)

// watchChild sends the child's state changes until it exits. It does not reap it.
func watchChild(pid int, to chan<- childChange) {
	for {
		code, status, err := waitid(pid, unix.WEXITED|unix.WSTOPPED|unix.WNOWAIT)
		switch {
		case err == unix.EINTR:
		case err != nil:
			// Someone else reaped it. It is gone, and how is not known.
			to <- childChange{signalled: true, status: int(unix.SIGKILL)}
			return
		case code == cldStopped || code == cldTrapped:
			if _, _, err := waitid(pid, unix.WSTOPPED|unix.WNOHANG); err == nil {
				to <- childChange{stopped: true, status: status}
			}
		default:
			to <- childChange{signalled: code != cldExited, status: status}
			return
		}
	}
}

// replaceZombie reaps the command, because a heartbeat such as "while kill -0 $$" takes a zombie
// for a live process. It returns another zombie that keeps the group's ID reserved, or 0 if it
// could not make one and has changed nothing.
func replaceZombie(pgid int) (keeper int) {
	self, err := platform.Executable()
	if err != nil {
		return 0
	}
	inGroup := &syscall.ProcAttr{Sys: &syscall.SysProcAttr{Setpgid: true, Pgid: pgid}}
	if keeper, err = syscall.ForkExec(self, []string{self, ChildCommand}, inGroup); err != nil {
		return 0
	}
	_ = unix.Kill(keeper, unix.SIGKILL)
	_, _ = unix.Wait4(pgid, nil, unix.WNOHANG, nil)
	return keeper
}

// What si_code says of a child.
const (
	cldExited  = 1
	cldTrapped = 4
	cldStopped = 5
)

// waitid is the system call of that name for one process. It returns si_code
// and si_status.
func waitid(pid, options int) (code, status int, err error) {
	var info [32]int32 // siginfo_t
	_, _, errno := unix.Syscall6(unix.SYS_WAITID, unix.P_PID, uintptr(pid), uintptr(unsafe.Pointer(&info)), uintptr(options), 0, 0)
	if errno != 0 {
		return 0, 0, errno
	}
	// si_signo, si_errno, si_code, padded to a word; then si_pid, si_uid,
	// si_status.
	const union = (8 + unsafe.Sizeof(uintptr(0))) / 4
	code, status = int(info[2]), int(info[union+2])
	return code, status, nil
}
