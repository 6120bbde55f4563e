//go:build darwin || (linux && portable)

package supervise

import (
	"time"

	"golang.org/x/sys/unix"
)

// bootNow reads CLOCK_MONOTONIC_RAW, which on macOS counts sleep.
func bootNow() instant {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &ts); err != nil {
		panic("holdfast: no monotonic clock: " + err.Error())
	}
	return time.Duration(ts.Nano())
}

// wakeCheck bounds how late a deadline is noticed after the machine slept, because Go's
// timers pause during sleep.
const wakeCheck = 50 * time.Millisecond

// A bootTimer fires at an instant of bootNow, or earlier: the receiver must read the
// clock and set the timer again.
type bootTimer struct{ *time.Timer }

func newBootTimer() (*bootTimer, error) { return &bootTimer{time.NewTimer(wakeCheck)}, nil }

// set schedules the timer; 0 stops it.
func (t *bootTimer) set(at instant) {
	if at == 0 {
		t.Stop()
		return
	}
	t.Reset(min(at-bootNow(), wakeCheck))
}

func (t *bootTimer) close() { t.Stop() }
