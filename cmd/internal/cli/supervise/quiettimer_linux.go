//go:build !portable

package supervise

import (
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A quietTimer is for frequent short tasks in an idle process. One of Go's timers, or an ordinary
// system call, would also wake the runtime's monitor thread, which then polls every 20 µs
// until the task is done. The raw calls here never block.
type quietTimer struct {
	file *os.File
	conn syscall.RawConn
}

func newQuietTimer() (*quietTimer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}
	file := os.NewFile(uintptr(fd), "scan timer")
	conn, err := file.SyscallConn()
	if err != nil {
		file.Close()
		return nil, err
	}
	return &quietTimer{file, conn}, nil
}

// sleep waits for d, which must be positive. It returns false once the timer is closed.
func (t *quietTimer) sleep(d time.Duration) bool {
	set := false
	err := t.conn.Read(func(fd uintptr) (done bool) {
		if set {
			return true
		}
		set = true
		// Setting the timer also clears its previous expiry, so it is never read.
		spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}
		_, _, _ = unix.RawSyscall6(unix.SYS_TIMERFD_SETTIME, fd, 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0)
		return false
	})
	return err == nil
}

func (t *quietTimer) close() { t.file.Close() }
