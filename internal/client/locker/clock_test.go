package locker

import (
	"testing"
	"time"
)

func TestClockIsDerivedOnlyFromRecentAndPromptReadings(t *testing.T) {
	for _, c := range []struct {
		took, later time.Duration // the first reading, and the time until the second
		derived     bool
	}{
		{1, 1, true}, {clockTolerance, maxClockAge, true},
		{1, maxClockAge + 1, false}, {1, time.Hour, false}, {1, 0, false}, {1, -1, false},
		{clockTolerance + 1, 1, false}, {0, 1, false},
	} {
		now, value := time.Now(), time.Duration(0)
		clock := derivedClock{now: func() time.Time { return now }, source: func() time.Duration {
			now, value = now.Add(c.took), value+time.Minute
			return value
		}}
		clock.read()
		now = now.Add(c.later)
		want := 2 * time.Minute
		if c.derived {
			want = time.Minute + c.later
		}
		if got := clock.read(); got != want {
			t.Errorf("%+v: read %v, want %v", c, got, want)
		}
	}
}

func TestSuspensionShowsInTheWallClock(t *testing.T) {
	const ran = time.Millisecond
	for lead, want := range map[time.Duration]bool{0: true, clockTolerance: true, clockTolerance + 1: false, time.Hour: false, -time.Hour: false} {
		if _, ok := awake(ran, ran+lead); ok != want {
			t.Errorf("the wall clock is %v ahead: awake is %t", lead, ok)
		}
	}
}

func TestDefaultClockFollowsItsSource(t *testing.T) {
	for range 10_000 {
		if before, got, after := sinceBoot(), defaultClock.read(), sinceBoot(); got < before-clockTolerance || got > after+clockTolerance {
			t.Fatalf("read %v between %v and %v", got, before, after)
		}
	}
}
