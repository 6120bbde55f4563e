//go:build !portable

package supervise

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestOnlySlowScansLengthenThePause(t *testing.T) {
	const ms = time.Millisecond
	for took, want := range map[time.Duration]time.Duration{0: 100 * ms, ms: 100 * ms, 5 * ms: 500 * ms, time.Second: 2 * time.Second} {
		if got := scanPause(took); got != want {
			t.Errorf("a scan of %v is followed by a pause of %v, want %v", took, got, want)
		}
	}
}

func timerRemainder(t *testing.T, timer *quietTimer) time.Duration {
	var spec unix.ItimerSpec
	check(t, timer.conn.Control(func(fd uintptr) { check(t, unix.TimerfdGettime(int(fd), &spec)) }))
	return time.Duration(spec.Value.Nano())
}

// A new process group is unprotected until the next scan. A busy machine can lengthen any one
// pause, so the test waits for the first that is well below the longest.
func TestScansStayFrequent(t *testing.T) {
	wires, err := newTripwires(unix.Getpgrp())
	check(t, err)
	defer wires.clear()
	var previous time.Duration
	previousAt := time.Now()
	wires.start()

	poll := time.NewTicker(scanInterval / 10)
	defer poll.Stop()
	for began := time.Now(); time.Since(began) < 30*time.Second; <-poll.C {
		at := time.Now()
		left := timerRemainder(t, wires.timer)
		scanned := left > max(previous, scanInterval/4) // the timer was set again
		pauseAtMost := left + time.Since(previousAt)
		if scanned && pauseAtMost < time.Second {
			return
		}
		previous, previousAt = left, at
	}
	t.Error("no scan was followed by a short pause")
}
