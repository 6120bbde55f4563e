package runcmd

import (
	"os"

	"golang.org/x/sys/unix"
)

// enlargePipe lets the command go on while its earlier output is written.
func enlargePipe(writeEnd *os.File) {
	_, _ = unix.FcntlInt(writeEnd.Fd(), unix.F_SETPIPE_SZ, 1<<20) // the default size works too
}

// hasWriters reports whether both ends of a pipe are open.
func hasWriters(readEnd *os.File) (open bool) {
	raw, err := readEnd.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd)}}
		_, _ = unix.Poll(fds, 0) // a signal cannot hide a pending event
		open = fds[0].Revents&unix.POLLHUP == 0
	})
	return open
}
