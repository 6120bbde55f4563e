package core

import (
	"context"
	"time"
)

// How long retry pauses between two tries. SQLite serves no queue: whoever
// asks at the right moment gets the lock. A raise asks most often, so that a
// crowd of writers with the older token cannot starve it (E5).
const (
	urgentPause  = 500 * time.Microsecond
	shortPause   = time.Millisecond
	LongestPause = 16 * time.Millisecond
)

// Retry calls do until it does not fail for another connection's sake, or ctx
// ends.
func Retry(ctx context.Context, busy func(error) bool, urgent bool, do func() error) error {
	pause := shortPause
	if urgent {
		pause = urgentPause
	}
	var timer *time.Timer
	var inTheWay error
	for {
		err := do()
		if !busy(err) {
			if err != nil && inTheWay != nil && ctx.Err() != nil {
				return inTheWay // says more than that the time is over
			}
			return err
		}
		inTheWay = err
		if timer == nil {
			timer = time.NewTimer(pause)
			defer timer.Stop()
		} else {
			timer.Reset(pause)
		}
		select {
		case <-ctx.Done():
			return err
		case <-timer.C:
		}
		if !urgent {
			pause = min(2*pause, LongestPause)
		}
	}
}
