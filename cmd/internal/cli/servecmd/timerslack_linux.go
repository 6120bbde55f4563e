package servecmd

import (
	"os"
	"runtime"
	"strconv"
	"syscall"
	"time"
)

const (
	defaultTimerSlack = 50 * time.Microsecond // the kernel's
	timerSlack        = time.Millisecond
)

// relaxTimers lets the kernel end this process's sleeps up to a millisecond late. Go's
// monitor thread otherwise wakes every 70 µs during each disk sync, which is a quarter of
// the CPU time of a lightly loaded server. Input wakes threads as promptly as before.
//
// It keeps a slack that the operator has chosen. It also does nothing on one core, where
// all other work waits until that thread has noticed a sync.
func relaxTimers() {
	if shouldRelaxTimers(currentTimerSlack(), runtime.GOMAXPROCS(0)) {
		setTimerSlack(timerSlack)
	}
}

func shouldRelaxTimers(slack time.Duration, cores int) bool {
	return slack == defaultTimerSlack && cores > 1
}

// currentTimerSlack returns the slack of the calling thread.
func currentTimerSlack() time.Duration {
	ns, _, _ := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_GET_TIMERSLACK, 0, 0)
	return time.Duration(ns)
}

// setTimerSlack sets the slack of all threads, from which new ones inherit it. In a binary
// that was built with cgo it needs CAP_SYS_NICE, and has no effect without.
func setTimerSlack(d time.Duration) {
	if _, _, errno := syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(d), 0); errno != syscall.ENOTSUP {
		return
	}
	threads, _ := os.ReadDir("/proc/self/task")
	for _, t := range threads {
		// The task directory lacks this file, but /proc also takes a thread's ID.
		if os.IsPermission(os.WriteFile("/proc/"+t.Name()+"/timerslack_ns", strconv.AppendInt(nil, d.Nanoseconds(), 10), 0)) {
			return
		}
	}
}
