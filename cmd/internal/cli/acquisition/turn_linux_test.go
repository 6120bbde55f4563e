package acquisition

import (
	"crypto/rand"
	"testing"
)

func TestTurnsOfAHostAreLimited(t *testing.T) {
	take := func(group string, want bool) (end func()) {
		t.Helper()
		if end = tryTurn(group); (end != nil) != want {
			t.Fatalf("got a turn: %v, want %v", !want, want)
		} else if want {
			t.Cleanup(end)
		}
		return end
	}
	group := rand.Text()
	endFirst := take(group, true)
	for range turnsPerHost - 1 {
		take(group, true)
	}
	take(group, false)
	take("another "+group, true)
	endFirst()
	take(group, true)
}
