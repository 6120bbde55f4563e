//go:build unix

package cronlink

import (
	"os"
	"syscall"
)

// inheritedPipe returns nil if fd is not a pipe. The command will not inherit it.
func inheritedPipe(fd int) *os.File {
	var info syscall.Stat_t
	if err := syscall.Fstat(fd, &info); err != nil || info.Mode&syscall.S_IFMT != syscall.S_IFIFO {
		return nil
	}
	syscall.CloseOnExec(fd)
	return os.NewFile(uintptr(fd), "pipe to holdfast cron")
}
