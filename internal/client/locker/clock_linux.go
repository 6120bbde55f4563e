package locker

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// sinceBoot reads CLOCK_BOOTTIME, which includes the time that the machine is suspended.
// CLOCK_MONOTONIC, which package time uses, does not.
func sinceBoot() time.Duration {
	var ts unix.Timespec
	// The call cannot block, so the scheduler need not be told of it.
	if _, _, err := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0); err != 0 {
		// Every Linux that Go supports has this clock. Falling back to one that
		// ignores suspension would let a holder outlive its lease.
		panic("holdfast: CLOCK_BOOTTIME: " + err.Error())
	}
	return time.Duration(ts.Nano())
}
