//go:build !portable

package supervise

import (
	"testing"
	"time"
)

func TestQuietTimerSleepsEachTimeUntilItIsClosed(t *testing.T) {
	timer, err := newQuietTimer()
	check(t, err)
	for _, d := range []time.Duration{1, 20 * time.Millisecond, 1, 20 * time.Millisecond} {
		began := time.Now()
		if open := timer.sleep(d); !open || time.Since(began) < d {
			t.Errorf("a sleep of %v returned %t after %v", d, open, time.Since(began))
		}
	}
	time.AfterFunc(time.Millisecond, timer.close)
	if timer.sleep(time.Hour) {
		t.Error("a closed timer fired")
	}
}
