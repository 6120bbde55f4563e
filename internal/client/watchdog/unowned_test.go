package watchdog

import (
	"fmt"
	"testing"
)

// Grants that were dropped together were all released at once. With a million of them in
// a process, its other calls timed out behind these releases and their retries.
func TestUnownedReleasesTakeTurns(t *testing.T) {
	const dropped = 1000
	m, now := crowd(t, dropped+1), Moment{}
	var flying []CallID
	var perform func([]Action)
	perform = func(acts []Action) {
		for _, a := range acts {
			switch {
			case a.Kind == Send && a.Send == CallRelease:
				flying = append(flying, a.Call)
			case a.Kind == Send && a.Send == CallKeepalive:
				perform(m.Settle(now, a.Call, Reply{Verdict: Done}))
			}
		}
	}
	for i := range dropped {
		perform(m.Fail(now, fmt.Sprint("g", i), Dropped, 0))
	}
	for len(flying) == 0 {
		now.At, _ = m.Wake()
		perform(m.Tick(now))
	}
	perform(m.Release(now, fmt.Sprint("g", dropped), false))
	if len(flying) != maxUnowned+1 {
		t.Fatalf("%d releases are in flight; want %d and the one that an owner waits for", len(flying), maxUnowned)
	}
	for i := 0; i < len(flying); i++ {
		perform(m.Settle(now, flying[i], Reply{Verdict: Done}))
		if n := len(flying) - i - 1; n > maxUnowned+1 {
			t.Fatalf("%d releases are in flight", n)
		}
	}
	if len(flying) != dropped+1 {
		t.Errorf("%d of %d grants were released", len(flying), dropped+1)
	}
}
