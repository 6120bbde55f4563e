package pglock

import (
	"testing"
	"testing/synctest"
	"time"
)

// Behind a pooler, ten shared looks a second would allow only ten grants a second.
func TestLineLooksMoreOftenWhileItsLockChangesHands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tick := time.Tick(time.Millisecond)
		b := newBell(t.Context(), DefaultSchema, nil, nil)
		w := b.expect("first", "lock", "")
		b.expect("second", "lock", "")
		for _, step := range []struct {
			grant uint64
			want  int
		}{{1, 10}, {2, 50}, {2, 10}} {
			b.noteHolder(w, answer{State: "held", Number: step.grant})
			looks := 0
			for range 1000 {
				if b.takeTurn(w, unheard, unheard, 0) {
					looks++
				}
				<-tick
			}
			if looks != step.want {
				t.Errorf("%d looks in a second of grant %d, want %d", looks, step.grant, step.want)
			}
		}
	})
}
