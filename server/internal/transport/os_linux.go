package transport

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// unread returns the bytes in the kernel's receive buffer, or 0 if that is unknown.
func unread(c net.Conn) (n int) {
	sc, ok := c.(syscall.Conn)
	if !ok {
		return 0
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) {
		if v, err := unix.IoctlGetInt(int(fd), unix.TIOCINQ); err == nil {
			n = v
		}
	})
	return n
}
