package servecmd

import (
	"os"
	"syscall"
	"testing"
	"time"
)

func TestTimerSlack(t *testing.T) {
	if !shouldRelaxTimers(defaultTimerSlack, 2) || shouldRelaxTimers(defaultTimerSlack, 1) || shouldRelaxTimers(time.Microsecond, 2) {
		t.Error("want timers relaxed only with the kernel's default slack and several cores")
	}
	// With cgo, setting the slack needs the same privilege as reading that of another process.
	_, _, withCgo := syscall.AllThreadsSyscall(syscall.SYS_GETPID, 0, 0, 0)
	_, unprivileged := os.ReadFile("/proc/1/timerslack_ns")
	permitted := withCgo == 0 || unprivileged == nil && os.Geteuid() == 0 && os.Getpid() != 1

	defer setTimerSlack(currentTimerSlack())
	if setTimerSlack(timerSlack); permitted && currentTimerSlack() != timerSlack {
		t.Errorf("the slack is %v, want %v", currentTimerSlack(), timerSlack)
	}
}
