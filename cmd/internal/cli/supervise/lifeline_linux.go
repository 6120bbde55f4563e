//go:build !portable

package supervise

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// A lifeline is two unused pipes. The wrapper and the guardian each hold the read end
// of one, armed by signalOnClose, and the write end of the other, so the kernel kills
// the command's group when either dies. If both die at once, one write end must close
// while its read end is open. The kernel releases a dying process's files from the
// highest number down, so each write end is numbered above that process's read end.
type lifeline struct {
	wrapperRead, wrapperWrite   int
	guardianRead, guardianWrite int
}

func newLifeline() (t lifeline, err error) {
	defer func() {
		if err != nil {
			t.close()
		}
	}()
	var a, b [2]int
	if err := unix.Pipe2(a[:], unix.O_CLOEXEC); err != nil {
		return t, os.NewSyscallError("pipe", err)
	}
	t.wrapperRead, t.guardianWrite = a[0], a[1]
	if err := unix.Pipe2(b[:], unix.O_CLOEXEC); err != nil {
		return t, os.NewSyscallError("pipe", err)
	}
	t.guardianRead, t.wrapperWrite = b[0], b[1]
	high, err := raiseAbove(t.wrapperWrite, t.wrapperRead)
	if err != nil {
		return t, err
	}
	t.wrapperWrite = high
	if high, err = raiseAbove(t.guardianWrite, t.guardianRead); err != nil {
		return t, err
	}
	t.guardianWrite = high
	return t, nil
}

// raiseAbove moves fd to a number above floor.
func raiseAbove(fd, floor int) (int, error) {
	if fd > floor {
		return fd, nil
	}
	high, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, floor+1)
	if err != nil {
		return -1, os.NewSyscallError("fcntl", err)
	}
	unix.Close(fd)
	return high, nil
}

// lifelineFDs is the number of descriptors that guardianEnds returns.
const lifelineFDs = 2

func (t *lifeline) guardianEnds() []int { return []int{t.guardianRead, t.guardianWrite} }

// armGuardian makes the kernel kill the group pgid when the wrapper dies.
func armGuardian(ends []int, pgid int) error { return signalOnClose(ends[0], -pgid, unix.SIGKILL) }

// armWrapper makes the kernel kill the group pgid when the guardian dies.
func (t *lifeline) armWrapper(pgid int) error {
	return errors.Join(
		signalOnClose(t.wrapperRead, -pgid, unix.SIGKILL),
		// A stopped wrapper must wake up to take over from a dead guardian.
		signalOnClose(t.wrapperWrite, os.Getpid(), unix.SIGCONT))
}

// disarmGuardian and disarmWrapper let the group outlive both processes.
func disarmGuardian(ends []int)    { _, _ = unix.FcntlInt(uintptr(ends[0]), unix.F_SETFL, 0) }
func (t *lifeline) disarmWrapper() { _, _ = unix.FcntlInt(uintptr(t.wrapperRead), unix.F_SETFL, 0) }

// closeGuardianEnds closes this process's copies of the guardian's ends.
func (t *lifeline) closeGuardianEnds() { closeAll(&t.guardianRead, &t.guardianWrite) }

func (t *lifeline) close() {
	closeAll(&t.wrapperRead, &t.wrapperWrite, &t.guardianRead, &t.guardianWrite)
}

// closeAll closes descriptors and forgets them; 0 is none.
func closeAll(fds ...*int) {
	for _, fd := range fds {
		if *fd != 0 {
			unix.Close(*fd)
			*fd = 0
		}
	}
}

// signalOnClose makes the kernel send s to target, a process or a negated group ID,
// when the other end of the pipe fd closes. A later user of the ID is not affected.
func signalOnClose(fd, target int, s syscall.Signal) error {
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETOWN, target); err != nil {
		return os.NewSyscallError("fcntl F_SETOWN", err)
	}
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETSIG, int(s)); err != nil {
		return os.NewSyscallError("fcntl F_SETSIG", err)
	}
	flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
	if err == nil {
		_, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, flags|unix.O_ASYNC)
	}
	return os.NewSyscallError("fcntl O_ASYNC", err)
}
