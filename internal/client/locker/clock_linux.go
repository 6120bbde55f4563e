package locker

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// sinceBoot is CLOCK_BOOTTIME, which counts the time that the machine sleeps.
// CLOCK_MONOTONIC, and with it package time, does not.
func sinceBoot() time.Duration {
	var ts unix.Timespec
	// The call cannot block, so the scheduler need not be told of it.
	if _, _, err := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0); err != 0 {
		// Every Linux that Go supports has it. A lease on a clock that
		// does not count sleep would be a promise that cannot be kept.
		panic("holdfast: CLOCK_BOOTTIME: " + err.Error())
	}
	return time.Duration(ts.Nano())
}
